# The image for all Remora components, including the injected sidecars.
image: remora-storage/remora:0.3.0
# Image pull secrets in the release namespace, such as [{name: registry}]. Pods with sidecars get the
# same names, and need Secrets of those names in their own namespace (docs/start/install.md#a-private-registry).
imagePullSecrets: []
# The component that mounts volumes: "node" for the node plugin (a DaemonSet), or "privileged" for
# each pod's sidecar, in namespaces where an administrator allows it (docs/operate/privileged.md).
mode: node
# The source of the webhook's certificate:
#   self-signed   The webhook generates it.
#   cert-manager  cert-manager issues it, and must already be installed.
#   secret        You provide it in the Secret remora-webhook-tls (tls.crt and tls.key, valid for
#                 remora-webhook.NAMESPACE.svc), and set caBundle.
certificate: self-signed
# The CA certificate for certificate "secret", as base64-encoded PEM: base64 -w0 ca.crt
caBundle: ""
# The directory on each node that stores volume data. Put it on a fast disk. It cannot change while
# volumes exist.
dataDir: /var/lib/remora
# The disks for new replicas, such as [{path: /mnt/nvme0, tags: [nvme]}] (docs/operate/disks.md). If empty,
# replicas are stored in dataDir.
disks: []
# Limit the total size of the replicas on a disk to this multiple of the space that they can use. If
# null, it is 1 (docs/operate/disks.md#overcommit).
overcommit: null
# Which healthy replicas are moved (docs/operate/placement.md): "off"; "pressure", to relieve disks that are
# over 85% full and to restore zone spread, selectors and tags; or "even", to also even out the disks.
rebalance: pressure
# Whether the scheduler keeps the first pod of a claim off nodes without space. Set it to false for a
# Cluster Autoscaler that then adds no node for such a pod (docs/operate/placement.md#node-pools).
storageCapacity: true
# Whether remora is the cluster's default StorageClass (docs/start/install.md#make-remora-the-default).
defaultStorageClass: false
# Whether new namespaces get the label remora.dev/injection=enabled, unless they are created with that
# label. Needs Kubernetes 1.36. Remora's own namespaces, kube-* and openshift-* are always excluded.
optInNewNamespaces: false
optInExcludedNamespaces: []
# Whether to install the StorageClass remora-shared, for ReadWriteMany claims (docs/use/shared-volumes.md).
sharedStorageClass: true
# Whether pods with claims get one SELinux level per namespace, unless they set their own. Set it to true
# if the container runtime enforces SELinux, except on OpenShift (docs/start/install.md#selinux).
selinuxLevels: false
# Limits for every namespace and every class (docs/operate/tenants.md). Null means no limit.
tenants:
  budget: null        # total size of a namespace's volumes, such as 500Gi
  bucketBudget: null  # what a namespace stores in each bucket, such as 2Ti
  diskShare: null     # percentage of each disk that a namespace may fill, such as 50
  maxVolumeSize: null # such as 1Ti
  maxIOPS: null       # of one volume, such as 10000
  maxBandwidth: null  # of one volume, such as 250Mi
# Bytes per second for all rebuilds, scrubs and uploads on a node, or "none". If null, it is 400Mi.
backgroundRate: null
# The sync latency above which heavy tenants are slowed to a fair share of a disk. If null, it is
# 10ms. 0s turns fair shares off.
syncLatencyTarget: null
# Bytes per second below which fair shares slow no tenant, in whole Mi or Gi. If null, it is 16Mi.
minFairShare: null
# An OpenBao or Vault server that wraps volume keys (docs/operate/security.md#key-service).
keyService:
  address: ""             # such as https://openbao.example:8200
  namespace: ""           # the server's namespace, such as admin
  key: transit/remora     # the transit key, or "none" to unwrap all volume keys
  role: kubernetes/remora # the role under which Remora's service accounts log in
  tokenSecret: ""         # a Secret with the key "token", to use instead of the role
  caSecret: ""            # a Secret with the key "ca.crt"
# Whether the keepers and the controller serve the metrics of all namespaces without a bearer token.
publicTenantMetrics: false
# The kubelet's root directory (--root-dir). k0s uses /var/lib/k0s/kubelet, and MicroK8s uses
# /var/snap/microk8s/common/var/lib/kubelet.
kubeletDir: /var/lib/kubelet
# The kubelet's eviction thresholds, in the syntax of its --eviction-hard flag. Volumes leave that
# much disk space free. If empty, the node plugin reads the thresholds from the kubelet.
evictionHard: ""
# Whether nodes allow block mode and raw devices. Set it to false for untrusted tenants: in block mode,
# the node's kernel parses a disk that the tenant's sidecar serves.
blockVolumes: true
# The port of the webhook pods. If a firewall separates the control plane from the nodes, as in
# private GKE clusters, choose a port that it allows, such as 10250.
webhookPort: 9443
# Whether the webhook listens on its nodes' addresses, for a control plane that cannot reach pods, as on
# EKS with an overlay network. It then needs two nodes on which its three ports are free.
webhookHostNetwork: false
# The port of the webhook's health probes.
webhookHealthPort: 8081
# The ports on which the webhook and the node plugin serve /metrics.
webhookMetricsPort: 8080
nodeMetricsPort: 9441
# Whether to create NetworkPolicies for Remora's own pods (docs/operate/replication.md#network).
networkPolicies: false
# The least severe messages that all components and new sidecars log: debug, info, warn or error.
logLevel: info
# The OTLP endpoint to which all components and new sidecars export traces, such as
# http://collector.observability:4318. If empty, traces are not exported.
otlpEndpoint: ""
# OpenTelemetry variables of all components and new sidecars (docs/operate/tracing.md), as strings, such as
# {OTEL_METRICS_EXPORTER: otlp}. Anyone who can read a pod sees the values.
otelEnv: {}
# Labels of every Deployment, DaemonSet and StatefulSet, and of their pods.
commonLabels: {}
# The pods of the webhook. A podAntiAffinity replaces the default one, which prefers different zones.
webhookResources: {requests: {cpu: 100m, memory: 48Mi}}
webhookNodeSelector: {}
webhookAffinity: {}
webhookTolerations: []
webhookPodLabels: {}
webhookPodAnnotations: {}
# The pods of the controller. It needs about 30Mi more for every 1,000 volumes. If controllerTolerations
# is null, webhookTolerations applies.
controllerResources: {requests: {cpu: 50m, memory: 64Mi}}
controllerNodeSelector: {}
controllerAffinity: {}
controllerTolerations: null
controllerPodLabels: {}
controllerPodAnnotations: {}
# The nodes that run the node plugin and a keeper. Only these can mount volumes or store replicas, so
# evacuate a node before you exclude it. nodeAffinity has the format of a pod's affinity.nodeAffinity.
nodeSelector: {}
nodeAffinity: {}
nodeTolerations: [{operator: Exists}]
# The pods of the node plugin. A memory limit must leave room for a sidecar (docs/use/block.md#shutdown-failures-and-snapshots).
nodeResources: {requests: {cpu: 20m, memory: 48Mi}}
nodePodLabels: {}
nodePodAnnotations: {}
# The pods of the keepers. The request covers 200 idle volumes of one namespace; busy shared volumes need more.
keeperResources: {requests: {cpu: 100m, memory: 192Mi}}
keeperPodLabels: {}
keeperPodAnnotations: {}
# Annotations of the keepers' service account, for a cloud identity (docs/backup/bucket.md#cloud-identities),
# such as {eks.amazonaws.com/role-arn: "arn:aws:iam::111122223333:role/remora"}.
keeperServiceAccountAnnotations: {}
# Additional environment variables of the keepers, such as [{name: AWS_REGION, value: eu-west-1}].
keeperEnv: []
# The proxy through which keepers reach buckets. The keys are HTTPS_PROXY, HTTP_PROXY and NO_PROXY.
keeperProxy: {}
# Additional flags for the controller (docs/operate/replication.md), such as [--lost-after=40s].
controllerArgs: []
# Additional flags for the webhook (docs/operate/privileged.md), such as [--kubelet-dir=/var/lib/kubelet].
webhookArgs: []
# Whether to install monitors, alerts and dashboards if the cluster has the Prometheus Operator.
monitoring: true
# The labels by which your Prometheus selects monitors and alerts, such as {release: prometheus}.
monitoringLabels: {}
# A bucket inside the cluster, so that snapshots need no object store (docs/backup/bucket.md#the-local-bucket). The
# classes replicated and witnessed then use it, and so does a class named default in `classes`.
localBucket:
  enabled: false
  size: ""                     # if empty, 20Gi, or the size of the existing claim
  storageClass: ""             # such as that of a NAS; if empty, Remora stores the bucket
  accessMode: ReadWriteOncePod # ReadWriteOnce for a StorageClass without a CSI driver
  replicas: 3                  # of the bucket's volume, if Remora stores it
  recoveryKey: ""              # from `remora key new`, to restore without this cluster's keys
  # The pod of the bucket's server.
  resources: {requests: {cpu: 50m, memory: 64Mi}}
  nodeSelector: {}
  affinity: {}
  tolerations: []
  podLabels: {}
  podAnnotations: {}
# VolumeClasses to create, as a map from name to spec (docs/use/volume-classes.md). Values for
# "replicated" and "witnessed" merge with those built-in classes. Volumes that specify no class get
# "replicated", or "default" if you define it. For example:
#   replicated: {defaultSize: 10Gi, maxSize: 100Gi}
classes: {}
