package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

const monitoringDir = "manifests/components/monitoring"

// selectable matches the metadata of the objects that a Prometheus selects by their labels.
var selectable = regexp.MustCompile(`(kind: (?:PodMonitor|PrometheusRule)\nmetadata: \{.*)\}`)

// copyMonitoring writes the chart's template for the monitoring components.
func copyMonitoring() error {
	text := `{{- if and (ne (toString .Values.monitoring) "false") (.Capabilities.APIVersions.Has "monitoring.coreos.com/v1/PodMonitor") }}` +
		"\n# Generated from " + monitoringDir + " by go generate; change those files.\n"
	var failed error
	read := func(path string) string {
		content, err := os.ReadFile(path)
		if err != nil {
			failed = err
		}
		escaped := strings.NewReplacer("{{", `{{"{{"}}`, "remora-system", "{{ .Release.Namespace }}").Replace(string(content))
		return selectable.ReplaceAllString(escaped, `$1, labels: {{ .Values.monitoringLabels | default dict | toJson }} }`)
	}
	for _, name := range []string{"podmonitors.yaml", "token.yaml", "alerts.yaml"} {
		text += "---\n" + read(filepath.Join(monitoringDir, name))
	}
	text += `{{- if eq .Values.mode "privileged" }}` + "\n---\n" + read(monitoringDir+"-privileged/podmonitor.yaml") + "{{- end }}\n---\n" +
		"apiVersion: v1\nkind: ConfigMap\n" +
		`metadata: {name: remora-dashboard, namespace: {{ .Release.Namespace }}, labels: {grafana_dashboard: "1"}}` + "\ndata:\n"
	for _, file := range [][2]string{{"remora.json", "dashboard.json"}, {"remora-cluster.json", "cluster.json"}} {
		content := strings.TrimSpace(read(filepath.Join(monitoringDir, file[1])))
		text += "  " + file[0] + ": |\n    " + strings.ReplaceAll(content, "\n", "\n    ") + "\n"
	}
	if failed != nil {
		return failed
	}
	return os.WriteFile(chartDir+"templates/monitoring.yaml", []byte(text+"{{- end }}\n"), 0o644)
}
