# Remora's image: of the node plugin, the webhook, and the sidecars that it injects.
image: remora-storage/remora:0.1.0
# Secrets of this namespace for the image's registry: [{name: registry}]. The sidecars' pods need one of their own namespace.
imagePullSecrets: []
# Who makes the mounts: "node" (the node plugin, a DaemonSet) or "privileged" (each sidecar, where an administrator allows it: docs/privileged.md).
mode: node
# Where the webhook's certificate comes from: "self-signed" (the webhook makes it), "cert-manager" (which must be installed), or "secret": your own, in the
# Secret remora-webhook-tls (tls.crt, tls.key; for the name remora-webhook.NAMESPACE.svc), with the authority that signed it below.
certificate: self-signed
# For certificate "secret": the authority's certificate, PEM in base64: base64 -w0 ca.crt
caBundle: ""
# The nodes' folder for volumes: on their fast disk. It must not change while there are volumes.
dataDir: /var/lib/remora
# The kubelet's folder (its --root-dir). k0s: /var/lib/k0s/kubelet; MicroK8s: /var/snap/microk8s/common/var/lib/kubelet.
kubeletDir: /var/lib/kubelet
# When the kubelet evicts pods, as its flag --eviction-hard says it; volumes leave that much free. Empty: the kubelet is asked.
evictionHard: ""
# false: nodes refuse mode block, in which their kernel reads a disk that a tenant's sidecar serves. For tenants that you do not trust.
blockVolumes: true
# Port of the webhook's pods. Where a firewall stands between control plane and nodes, as in private clusters of GKE, take one that it lets through: 10250.
webhookPort: 9443
# Ports of /metrics: of the webhook's pods, and of the node plugin's.
webhookMetricsPort: 8080
nodeMetricsPort: 9441
# Where sidecars send their traces (OTLP), such as http://collector.observability:4318. Empty: nowhere.
otlpEndpoint: ""
# Resources and tolerations of the webhook's pods, and of the node plugin's. A node on which the plugin does not run has no volumes.
webhookResources: {requests: {cpu: 20m, memory: 48Mi}}
webhookTolerations: []
nodeResources: {requests: {cpu: 20m, memory: 48Mi}}
nodeTolerations: [{operator: Exists}]
# Keepers have the plugin's tolerations, and the controller the webhook's.
keeperResources: {requests: {cpu: 100m, memory: 128Mi}}
# More flags of the controller (docs/cluster.md): [--lost-after=40s]
controllerArgs: []
# More flags of the webhook (docs/privileged.md): [--kubelet-dir=/var/lib/kubelet]
webhookArgs: []
# VolumeClasses by their names, with what their spec may say (docs/annotations.md). "default" is that of volumes which name none:
#   default: {defaultSize: 10Gi, maxSize: 100Gi}
classes: {}
