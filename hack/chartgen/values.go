package main

import (
	"fmt"
	"strings"
)

// substitution replaces text in the overlays with a template expression for a chart value.
type substitution struct {
	text, value string
	// times is the expected number of occurrences of text, or 0 for any number. A mismatch means
	// that the overlays changed and the substitution needs an update.
	times int
}

// substitutions returns the substitutions for all chart values except certificate and classes. With
// the defaults in values.yaml, each one renders to the text that it replaced.
func substitutions() []substitution {
	const resources = "        resources:\n          requests:\n            cpu: 20m\n            memory: 48Mi\n"
	webhook := func(text string) string {
		return text + "        securityContext:\n          allowPrivilegeEscalation: false\n"
	}
	node := func(text string) string { return text + "        securityContext:\n          privileged: true\n" }
	return []substitution{
		{"remora-system", "{{ .Release.Namespace }}", 0},
		{"remora-storage/remora:0.1.0", "{{ .Values.image }}", 5},
		{"--mode=node", "--mode={{ .Values.mode }}", 1},
		{"/var/lib/kubelet", "{{ .Values.kubeletDir }}", 7},
		{"/var/lib/remora", "{{ .Values.dataDir }}", 6},
		{"--eviction-hard=", "--eviction-hard={{ .Values.evictionHard }}" +
			"\n        {{- if not .Values.blockVolumes }}\n        - --no-block-volumes\n        {{- end }}", 1},
		{"--listen=:9443", "--listen=:{{ .Values.webhookPort }}", 1},
		{"containerPort: 9443", "containerPort: {{ .Values.webhookPort }}", 1},
		{"--metrics=:8080", "--metrics=:{{ .Values.webhookMetricsPort }}", 1},
		{"containerPort: 8080", "containerPort: {{ .Values.webhookMetricsPort }}", 1},
		{"--listen=:9441", "--listen=:{{ .Values.nodeMetricsPort }}", 1},
		{"containerPort: 9441", "containerPort: {{ .Values.nodeMetricsPort }}", 1},
		{webhook(resources), webhook("        resources: {{ toJson .Values.webhookResources }}\n"), 1},
		{node(resources), node("        resources: {{ toJson .Values.nodeResources }}\n"), 1},
		{"      tolerations:\n      - operator: Exists\n", "      tolerations: {{ toJson .Values.nodeTolerations }}\n", 2},
		before("      topologySpreadConstraints:\n", "{{- with .Values.webhookTolerations }}\n      tolerations: {{ toJson . }}\n{{- end }}\n", 2),
		before("      nodeSelector:\n", "{{- with .Values.imagePullSecrets }}\n      imagePullSecrets: {{ toJson . }}\n{{- end }}\n", 4),
		{"resources:\n          requests:\n            cpu: 100m\n            memory: 128Mi\n", "resources: {{ toJson .Values.keeperResources }}\n", 1},
		before("  labels:\n    app.kubernetes.io/component: copies\n  name: remora-keeper\n",
			"{{- with .Values.keeperServiceAccountAnnotations }}\n  annotations: {{ toJson . }}\n{{- end }}\n", 1),
		before("        image: {{ .Values.image }}\n        name: keeper\n", keeperEnv, 1),
		before("        - --listen=:9446\n", "{{- range .Values.controllerArgs }}\n        - {{ toJson . }}\n{{- end }}\n", 1),
		before("        - --health=:8081\n", when(`eq .Values.mode "privileged"`, "        - --root={{ .Values.dataDir }}\n")+
			"{{- with .Values.otlpEndpoint }}\n        - --otlp-endpoint={{ . }}\n{{- end }}\n"+
			"{{- range .Values.webhookArgs }}\n        - {{ toJson . }}\n{{- end }}\n", 1),
		before("    service:\n      name: remora-webhook\n", when(`eq .Values.certificate "secret"`, "    caBundle: {{ .Values.caBundle }}\n"), 6),
	}
}

// keeperEnv continues the list of the keeper's environment variables.
const keeperEnv = `{{- range $name, $value := .Values.keeperProxy }}
        - {name: {{ $name }}, value: {{ toJson $value }}}
{{- end }}
{{- range .Values.keeperEnv }}
        - {{ toJson . }}
{{- end }}
`

// before returns a substitution that inserts value before text.
func before(text, value string, times int) substitution {
	return substitution{text, value + text, times}
}

// values applies all substitutions to the templates.
func values(templates string) (string, error) {
	for _, p := range substitutions() {
		if n := strings.Count(templates, p.text); n != p.times && p.times > 0 {
			return "", fmt.Errorf("the overlays contain %q %d times, expected %d; "+
				"update the substitutions in hack/chartgen/values.go, and manifests/chart/values.yaml", p.text, n, p.times)
		}
		templates = strings.ReplaceAll(templates, p.text, p.value)
	}
	return templates, nil
}
