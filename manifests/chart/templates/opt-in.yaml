{{- if .Values.optInNewNamespaces }}
{{- $api := "admissionregistration.k8s.io/v1" }}
{{- if semverCompare "<1.36.0-0" .Capabilities.KubeVersion.Version }}
  {{- $api = "admissionregistration.k8s.io/v1beta1" }}
  {{- if not (.Capabilities.APIVersions.Has (printf "%s/MutatingAdmissionPolicy" $api)) }}
    {{- fail (printf "optInNewNamespaces needs MutatingAdmissionPolicies, which this cluster (%s) does not serve; allowed: Kubernetes 1.36 or newer, or 1.34 with their beta API enabled; fix: unset it, and give each namespace the label remora.dev/injection=enabled" .Capabilities.KubeVersion.Version) }}
  {{- end }}
{{- end }}
# This policy opts a namespace in as it is created, unless it already has the label, with any value.
# It ignores updates, so an administrator can change or remove the label.
apiVersion: {{ $api }}
kind: MutatingAdmissionPolicy
metadata: {name: opt-in.remora.dev}
spec:
  failurePolicy: Ignore
  reinvocationPolicy: Never
  matchConstraints:
    resourceRules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [namespaces]}]
  matchConditions:
  - {name: unlabeled, expression: "!object.metadata.?labels[?'remora.dev/injection'].hasValue()"}
  - name: not-excluded
    expression: >-
      [object.metadata.?name.orValue('')].all(name, !name.startsWith('kube-') && !name.startsWith('openshift-') &&
      !(name in {{ concat (list .Release.Namespace "remora-keys") (.Values.optInExcludedNamespaces | default list) | toJson }}))
  mutations:
  - patchType: ApplyConfiguration
    applyConfiguration:
      expression: 'Object{metadata: Object.metadata{labels: {"remora.dev/injection": "enabled"}}}'
---
apiVersion: {{ $api }}
kind: MutatingAdmissionPolicyBinding
metadata: {name: opt-in.remora.dev}
spec: {policyName: opt-in.remora.dev}
{{- end }}
