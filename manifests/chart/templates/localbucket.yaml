{{- with .Values.localBucket }}{{ if .enabled }}
{{- /* The bucket inside the cluster (docs/backup/bucket.md#the-local-bucket). An upgrade keeps the credentials and the certificate. */}}
{{- $host := "remora-bucket.remora-bucket.svc" }}
{{- $secret := get (lookup "v1" "Secret" "remora-bucket" "remora-bucket-server") "data" }}
{{- if not $secret }}
  {{- $tls := genSelfSignedCert $host (list "127.0.0.1") (list $host "localhost") 36500 }}
  {{- $secret = dict "tls.crt" (b64enc $tls.Cert) "tls.key" (b64enc $tls.Key) "AWS_ACCESS_KEY_ID" (randAlphaNum 20 | b64enc) "AWS_SECRET_ACCESS_KEY" (randAlphaNum 40 | b64enc) }}
{{- end }}
{{- /* Neither Helm, Argo CD nor Flux may delete the objects that hold the snapshots. */}}
{{- $keep := `helm.sh/resource-policy: keep, argocd.argoproj.io/sync-options: "Prune=false,Delete=false", kustomize.toolkit.fluxcd.io/prune: disabled` }}
{{- $labels := dict "app.kubernetes.io/name" "remora-bucket" }}
apiVersion: v1
kind: Namespace
metadata:
  name: remora-bucket
  labels: {remora.dev/injection: enabled}
  annotations: { {{- $keep -}} }
---
apiVersion: v1
kind: Secret
metadata: {name: remora-bucket-server, namespace: remora-bucket}
data: {{ toJson $secret }}
---
apiVersion: v1
kind: Secret
metadata: {name: remora-bucket, namespace: {{ $.Release.Namespace }}}
data:
  AWS_ACCESS_KEY_ID: {{ $secret.AWS_ACCESS_KEY_ID }}
  AWS_SECRET_ACCESS_KEY: {{ $secret.AWS_SECRET_ACCESS_KEY }}
  AWS_CA_BUNDLE: {{ index $secret "tls.crt" }}
{{- if not .storageClass }}
---
# The class of the bucket's own claim has no bucket.
apiVersion: remora.dev/v1alpha1
kind: VolumeClass
metadata: {name: remora-bucket, annotations: { {{- $keep -}} }}
spec: {replicas: {{ .replicas | default 3 }}, namespaces: [remora-bucket]}
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: remora-bucket, annotations: { {{- $keep -}} }}
provisioner: csi.remora.dev
volumeBindingMode: WaitForFirstConsumer
reclaimPolicy: Delete
allowVolumeExpansion: true
parameters: {class: remora-bucket}
{{- end }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: remora-bucket, namespace: remora-bucket, annotations: { {{- $keep -}} }}
spec:
  accessModes: [{{ .accessMode | default "ReadWriteOncePod" }}]
  storageClassName: {{ .storageClass | default "remora-bucket" | toJson }}
  resources: {requests: {storage: {{ .size | default (dig "spec" "resources" "requests" "storage" "20Gi" (lookup "v1" "PersistentVolumeClaim" "remora-bucket" "remora-bucket")) }}}}
---
apiVersion: v1
kind: Service
metadata: {name: remora-bucket, namespace: remora-bucket, labels: {{ toJson $labels }}}
spec:
  selector: {{ toJson $labels }}
  ports: [{name: s3, port: 443, targetPort: s3}]
---
# Node plugins look up the Service's address, so that snapshots do not depend on the cluster's DNS.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: remora-node, namespace: remora-bucket}
rules: [{apiGroups: [""], resources: [services], resourceNames: [remora-bucket], verbs: [get]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: remora-node, namespace: remora-bucket}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: remora-node}
subjects: [{kind: ServiceAccount, name: remora-node, namespace: {{ $.Release.Namespace }}}]
---
# OpenShift's default constraint rejects the server's fixed user. Elsewhere, the role does not exist.
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: remora-bucket-openshift, namespace: remora-bucket}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "system:openshift:scc:nonroot-v2"}
subjects: [{kind: ServiceAccount, name: default, namespace: remora-bucket}]
{{- /* A pod can only use the pull secrets of its own namespace. An administrator's copy stays as it is. */}}
{{- range $.Values.imagePullSecrets }}
{{- $source := lookup "v1" "Secret" $.Release.Namespace .name }}
{{- $existing := lookup "v1" "Secret" "remora-bucket" .name }}
{{- if and $source (or (not $existing) (eq (dig "metadata" "annotations" "meta.helm.sh/release-name" "" $existing) $.Release.Name)) }}
---
apiVersion: v1
kind: Secret
metadata: {name: {{ toJson .name }}, namespace: remora-bucket}
type: {{ $source.type }}
data: {{ toJson $source.data }}
{{- end }}
{{- end }}
{{- if $.Values.networkPolicies }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: remora-bucket, namespace: remora-bucket}
spec:
  podSelector: {matchLabels: {{ toJson $labels }}}
  policyTypes: [Ingress, Egress]
  ingress:
  # S3 requests need the access key.
  - ports: [{port: 9446}]
  - from: [{namespaceSelector: {matchLabels: {remora.dev/metrics: allowed}}}]
    ports: [{port: 9447}]
  # The sidecar connects to the keepers, and to a collector, which has no fixed address.
  egress: [{}]
{{- end }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: remora-bucket, namespace: remora-bucket, labels: {{ toJson (merge (dict) $labels ($.Values.commonLabels | default dict)) }}}
spec:
  serviceName: remora-bucket
  podManagementPolicy: Parallel # so that an update also replaces a pod that is not ready
  selector: {matchLabels: {{ toJson $labels }}}
  template:
    metadata:
      labels: {app.kubernetes.io/name: remora-bucket{{ template "remora.entries" (list .podLabels $.Values.commonLabels) }}}
      annotations: {checksum/certificate: {{ index $secret "tls.crt" | sha256sum | toJson }}{{ template "remora.entries" (list .podAnnotations) }}}
    spec:
      automountServiceAccountToken: false
      {{- with $.Values.imagePullSecrets }}
      imagePullSecrets: {{ toJson . }}
      {{- end }}
      {{- template "remora.nodeSelector" .nodeSelector }}
      {{- with .affinity }}
      affinity: {{ toJson . }}
      {{- end }}
      {{- with .tolerations }}
      tolerations: {{ toJson . }}
      {{- end }}
      securityContext: {runAsNonRoot: true, runAsUser: 65534, runAsGroup: 65534, fsGroup: 65534, fsGroupChangePolicy: OnRootMismatch, seccompProfile: {type: RuntimeDefault}}
      containers:
      - name: bucket
        image: {{ $.Values.image }}
        args: [bucket, serve, --dir=/data, "--listen=:9446", "--metrics-listen=:9447", --tls-cert=/tls/tls.crt, --tls-key=/tls/tls.key]
        env:
        - {name: AWS_ACCESS_KEY_ID, valueFrom: {secretKeyRef: {name: remora-bucket-server, key: AWS_ACCESS_KEY_ID}}}
        - {name: AWS_SECRET_ACCESS_KEY, valueFrom: {secretKeyRef: {name: remora-bucket-server, key: AWS_SECRET_ACCESS_KEY}}}
        {{- template "remora.otelEnv" $ }}
        ports: [{name: s3, containerPort: 9446}, {name: bucket-metrics, containerPort: 9447}]
        readinessProbe: {httpGet: {path: /healthz, port: bucket-metrics}, periodSeconds: 2}
        resources: {{ template "remora.resources" .resources }}
        securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
        volumeMounts: [{name: data, mountPath: /data}, {name: tls, mountPath: /tls, readOnly: true}]
      volumes:
      - {name: data, persistentVolumeClaim: {claimName: remora-bucket}}
      - {name: tls, secret: {secretName: remora-bucket-server}}
{{- $classes := list (list "snapshot.storage.k8s.io/v1" "VolumeSnapshotClass" "snapshot") (list "groupsnapshot.storage.k8s.io/v1" "VolumeGroupSnapshotClass" "groupsnapshot") }}
{{- range $classes }}
{{- $api := index . 0 }}{{ $kind := index . 1 }}
{{- if $.Capabilities.APIVersions.Has (printf "%s/%s" $api $kind) }}
{{- /* An administrator may have created the class from manifests/. */}}
{{- $existing := lookup $api $kind "" "remora" }}
{{- if or (not $existing) (eq (dig "metadata" "annotations" "meta.helm.sh/release-name" "" $existing) $.Release.Name) }}
---
apiVersion: {{ $api }}
kind: {{ $kind }}
metadata:
  name: remora
  annotations: { {{- $keep }}, {{ index . 2 }}.storage.kubernetes.io/is-default-class: "true"}
  labels: {velero.io/csi-volume{{ index . 2 }}-class: "true"}
driver: csi.remora.dev
deletionPolicy: Delete
{{- end }}
{{- end }}
{{- end }}
{{- end }}{{ end }}
