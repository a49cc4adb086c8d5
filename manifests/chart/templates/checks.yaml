{{- /* Rejects conflicting values, which values.schema.json cannot express. This template renders no objects. */}}
{{- range $i, $disk := .Values.disks }}
  {{- range $j, $other := $.Values.disks }}
    {{- if and (ne $i $j) (hasPrefix (printf "%s/" $other.path) (printf "%s/" $disk.path)) }}
      {{- fail (printf "disks: %s overlaps %s; fix: list each disk once, with all of its tags" $disk.path $other.path) }}
    {{- end }}
  {{- end }}
  {{- if or (hasPrefix (printf "%s/" $.Values.dataDir) $disk.path) (hasPrefix (printf "%s/" $disk.path) $.Values.dataDir) }}
    {{- fail (printf "disks: %s overlaps dataDir %s; fix: mount the disk elsewhere" $disk.path $.Values.dataDir) }}
  {{- end }}
{{- end }}
{{- /* Removing a disk from the list would stop its replicas on all nodes at once. A disk directory's
name ends in a hash of its disk's path. */}}
{{- if lookup "apiextensions.k8s.io/v1" "CustomResourceDefinition" "" "volumes.remora.dev" }}
  {{- $listed := "^$" }}
  {{- range .Values.disks }}{{ $listed = printf "%s|-%.8s$" $listed (sha256sum .path) }}{{ end }}
  {{- $volumes := (lookup "remora.dev/v1alpha1" "Volume" "" "").items }}
  {{- /* With another data directory, every node would start without its replicas. */}}
  {{- $dataDir := .Values.dataDir }}
  {{- with lookup "apps/v1" "Deployment" .Release.Namespace "remora-webhook" }}
    {{- range (first .spec.template.spec.containers).args }}
      {{- if and (eq $.Values.mode "privileged") (hasPrefix "--root=" .) }}{{ $dataDir = trimPrefix "--root=" . }}{{ end }}
    {{- end }}
  {{- end }}
  {{- with lookup "apps/v1" "DaemonSet" .Release.Namespace "remora-node" }}
    {{- range .spec.template.spec.volumes }}{{ if eq .name "root" }}{{ $dataDir = .hostPath.path }}{{ end }}{{ end }}
  {{- end }}
  {{- if and $volumes (ne $dataDir .Values.dataDir) }}
    {{- fail (printf "dataDir: %s differs from %s, where the nodes keep their state and existing volumes; fix: set dataDir to %s. To store replicas elsewhere, use the value disks (docs/operate/disks.md)" .Values.dataDir $dataDir $dataDir) }}
  {{- end }}
  {{- range $volume := $volumes }}
    {{- range ($volume.status).members }}
      {{- if and .disk (not .lost) (regexMatch "^[a-z]+-[0-9]+-[0-9a-f]{8}$" .disk) (not (regexMatch $listed .disk)) }}
        {{- fail (printf "disks: Volume %s/%s has a replica on node %s whose disk is not listed; fix: keep the disk in the list until `kubectl remora status -A` shows no replica on it (docs/operate/disks.md)" $volume.metadata.namespace $volume.metadata.name .node) }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}
{{- /* Without its server, the snapshots in the local bucket could not be restored or moved. */}}
{{- if and (not (.Values.localBucket).enabled) (lookup "apps/v1" "StatefulSet" "remora-bucket" "remora-bucket") }}
  {{- $local := dict }}
  {{- range (lookup "remora.dev/v1alpha1" "VolumeClass" "" "").items }}
    {{- $url := dig "status" "bucket" "url" "" . }}
    {{- if and (or (hasPrefix "https://remora-bucket.remora-bucket.svc/" $url) (dig "spec" "bucket" "local" false .)) (ne (dig "metadata" "annotations" "remora.dev/bucket-moved" "" .) "none") }}
      {{- $_ := set $local .metadata.name true }}
    {{- end }}
  {{- end }}
  {{- $fix := "fix: keep it enabled, give the class another spec.bucket, and run `kubectl remora snapshot move`; or, to leave the snapshots behind, set the class's annotation remora.dev/bucket-moved to none (docs/backup/bucket.md#the-local-bucket)" }}
  {{- range (lookup "remora.dev/v1alpha1" "Snapshot" "" "").items }}
    {{- if hasKey $local (dig "status" "class" "" .) }}
      {{- fail (printf "localBucket.enabled: the local bucket has the only copy of Snapshot %s/%s, of class %s; %s" .metadata.namespace .metadata.name .status.class $fix) }}
    {{- end }}
  {{- end }}
  {{- range (lookup "remora.dev/v1alpha1" "Volume" "" "").items }}
    {{- if and (hasKey $local (dig "spec" "class" "" .)) (or (dig "status" "cold" "bucket" "" .) (dig "status" "backup" "recoveryPoint" "" .)) }}
      {{- fail (printf "localBucket.enabled: the local bucket has the only backup or the cold data of Volume %s/%s, of class %s; %s" .metadata.namespace .metadata.name .spec.class $fix) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- if and (not (.Values.keyService).address) (or (.Values.keyService).tokenSecret (.Values.keyService).caSecret) }}
  {{- fail "keyService.address is missing, so volume keys would not be wrapped; fix: set it, or unset tokenSecret and caSecret" }}
{{- end }}
{{- if eq .Values.mode "privileged" }}
  {{- $limited := false }}
  {{- range .Values.tenants }}{{ $limited = or $limited . }}{{ end }}
  {{- if or .Values.disks .Values.overcommit (.Values.keyService).address $limited }}
    {{- fail "disks, overcommit, tenants and keyService need the node plugin, which is not installed in mode \"privileged\"; fix: unset them, or set mode to \"node\"" }}
  {{- end }}
  {{- if eq (toJson .Values.blockVolumes) "false" }}
    {{- fail "blockVolumes: false needs the node plugin, which is not installed in mode \"privileged\"; fix: unset it, or set mode to \"node\"" }}
  {{- end }}
  {{- if ne .Values.kubeletDir "/var/lib/kubelet" }}
    {{- fail (printf "kubeletDir %q only applies to the node plugin, which is not installed in mode \"privileged\"; fix: unset kubeletDir, or set mode to \"node\"" .Values.kubeletDir) }}
  {{- end }}
  {{- if .Values.evictionHard }}
    {{- fail (printf "evictionHard %q only applies to the node plugin, which is not installed in mode \"privileged\"; fix: unset evictionHard, or set mode to \"node\"" .Values.evictionHard) }}
  {{- end }}
{{- end }}
{{- if eq .Values.certificate "secret" }}
  {{- $pem := b64dec .Values.caBundle }}
  {{- if not .Values.caBundle }}
    {{- fail "certificate \"secret\" requires caBundle: the API server needs the CA certificate to verify the webhook; fix: --set caBundle=$(base64 -w0 ca.crt)" }}
  {{- else if not (regexMatch "^[A-Za-z0-9+/]+=*$" .Values.caBundle) }}
    {{- fail "caBundle is not a single line of base64; fix: --set caBundle=$(base64 -w0 ca.crt)" }}
  {{- else if contains "PRIVATE KEY-----" $pem }}
    {{- fail "caBundle contains a private key, which anyone who can read the webhook configuration would see; fix: pass only the CA certificate: --set caBundle=$(openssl x509 -in ca.crt | base64 -w0)" }}
  {{- else if not (regexMatch "-----BEGIN CERTIFICATE-----[A-Za-z0-9+/=\\s]+-----END CERTIFICATE-----" $pem) }}
    {{- fail "caBundle does not decode to a PEM certificate (-----BEGIN CERTIFICATE-----); fix: --set caBundle=$(base64 -w0 ca.crt); convert a DER file first with openssl x509 -inform der" }}
  {{- end }}
  {{- /* buildCustomCert fails if the certificate cannot be parsed. It requires a key, so a throwaway key is generated. */}}
  {{- $_ := buildCustomCert .Values.caBundle (genPrivateKey "ed25519" | b64enc) }}
{{- end }}
{{- if and (ne .Values.certificate "secret") .Values.caBundle }}
  {{- fail (printf "caBundle only applies to certificate \"secret\", but certificate is %q, which provides its own CA; fix: unset caBundle, or set certificate to \"secret\"" .Values.certificate) }}
{{- end }}
{{- if eq (int .Values.webhookPort) (int .Values.webhookMetricsPort) }}
  {{- fail (printf "webhookPort and webhookMetricsPort are both %d; fix: use two different ports" (int .Values.webhookPort)) }}
{{- end }}
{{- $health := int (.Values.webhookHealthPort | default 8081) }}
{{- $ports := list (int .Values.webhookPort) (int .Values.webhookMetricsPort) }}
{{- if has $health $ports }}
  {{- fail (printf "port %d of the webhook pods is webhookHealthPort; fix: choose another port for webhookPort and webhookMetricsPort" $health) }}
{{- end }}
{{- if and .Values.webhookHostNetwork (has 10250 (append $ports $health)) }}
  {{- fail "with webhookHostNetwork, port 10250 belongs to the kubelet; fix: choose another port for the webhook, such as 9443" }}
{{- end }}
{{- $bucket := .Values.localBucket | default dict }}
{{- range $name, $labels := merge (dict "localBucket.podLabels" (get $bucket "podLabels")) (pick .Values "commonLabels" "webhookPodLabels" "controllerPodLabels" "nodePodLabels" "keeperPodLabels") }}
  {{- range $key, $_ := pick ($labels | default dict) "app.kubernetes.io/name" "app.kubernetes.io/part-of" "app.kubernetes.io/component" }}
    {{- fail (printf "%s sets %s, by which Remora selects its own objects; fix: use another key" $name $key) }}
  {{- end }}
{{- end }}
{{- if and .Values.defaultStorageClass (ne .Values.mode "node") }}
  {{- fail "defaultStorageClass needs the StorageClass remora, which is not installed in mode \"privileged\"; fix: unset it, or set mode to \"node\"" }}
{{- end }}
{{- range $name, $value := .Values.otelEnv }}
  {{- if regexMatch "^OTEL_EXPORTER_OTLP_(TRACES_)?ENDPOINT$" $name }}
    {{- fail (printf "otelEnv.%s would not reach the sidecars; fix: set otlpEndpoint instead" $name) }}
  {{- end }}
{{- end }}
{{- with .Values.localBucket }}{{ if .enabled }}
  {{- if ne $.Values.mode "node" }}
    {{- fail "localBucket needs the keepers, which are not installed in mode \"privileged\"; fix: disable it, or set mode to \"node\"" }}
  {{- else if eq $.Release.Namespace "remora-bucket" }}
    {{- fail "localBucket needs the namespace remora-bucket for itself; fix: install Remora in remora-system" }}
  {{- else if hasKey ($.Values.classes | default dict) "remora-bucket" }}
    {{- fail "classes.remora-bucket is reserved for the claim of localBucket; fix: rename the class, or set localBucket.replicas" }}
  {{- else if has .storageClass (list "remora" "remora-shared" "remora-block") }}
    {{- fail (printf "localBucket.storageClass %q would make the bucket depend on itself, because that class stores its snapshots in the bucket; fix: leave the value empty to store the bucket on Remora" .storageClass) }}
  {{- end }}
{{- end }}{{ end }}
