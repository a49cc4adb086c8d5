package main

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"sigs.k8s.io/yaml"

	"github.com/remora-storage/remora/internal/longtest"
)

// monitoring is the directory of the alerts and the dashboard. They are tested in this package
// because it knows all registered metrics.
const monitoring = "../../manifests/components/monitoring/"

func TestAlerts(t *testing.T) {
	longtest.Skip(t)
	var rule struct{ Spec json.RawMessage }
	require.NoError(t, yaml.Unmarshal(read(t, monitoring+"alerts.yaml"), &rule))
	var spec struct {
		Groups []struct {
			Rules []struct {
				Alert, Expr string
				Annotations struct{ Summary string }
			}
		}
	}
	require.NoError(t, json.Unmarshal(rule.Spec, &spec))
	cases, page := read(t, "testdata/alerts.yaml"), read(t, "../../docs/reference/metrics.md")
	for _, group := range spec.Groups {
		for _, r := range group.Rules {
			requireExported(t, r.Expr+" "+r.Annotations.Summary)
			require.Contains(t, string(cases), "alertname: "+r.Alert+"\n")
			require.Contains(t, string(page), "`"+r.Alert+"`")
		}
	}
	promtool(t, map[string][]byte{"rules.json": rule.Spec, "cases.yaml": cases}, "test", "rules", "cases.yaml")
}

func TestDashboards(t *testing.T) {
	longtest.Skip(t)
	checkDashboard(t, "dashboard.json")
	checkDashboard(t, "cluster.json")
}

func checkDashboard(t *testing.T, file string) {
	var dashboard struct {
		Panels []struct{ Targets []struct{ Expr string } }
	}
	require.NoError(t, json.Unmarshal(read(t, monitoring+file), &dashboard))
	require.NotEmpty(t, dashboard.Panels)
	rules := []byte("groups:\n- name: dashboard\n  rules:\n")
	for i, panel := range dashboard.Panels {
		for j, target := range panel.Targets {
			requireExported(t, target.Expr)
			expr := strings.ReplaceAll(target.Expr, "$__rate_interval", "1m")
			rules = fmt.Appendf(rules, "  - {record: panel_%d_%d, expr: %q}\n", i, j, expr)
		}
	}
	promtool(t, map[string][]byte{"rules.yaml": rules}, "check", "rules", "rules.yaml")
}

// labelUse matches the labels that a PromQL expression selects or groups by.
var labelUse = regexp.MustCompile(`[{,](\w+)=|by \(([^)]*)\)`)

// requireExported fails the test unless all metrics and labels in a PromQL expression are exported.
func requireExported(t *testing.T, expr string) {
	t.Helper()
	all, err := registered()
	require.NoError(t, err)
	labels := []string{"namespace", "pod", "job"} // added by Prometheus
	for _, name := range named.FindAllString(expr, -1) {
		base := regexp.MustCompile(`_(bucket|count|sum)$`).ReplaceAllString(name, "")
		m, ok := all[base]
		require.True(t, ok && (m.kind == "histogram") == (base != name), "no binary exports the series %s", name)
		labels = append(labels, strings.Split(m.labels, ", ")...)
		if name == base+"_bucket" {
			labels = append(labels, "le")
		}
	}
	for _, m := range labelUse.FindAllStringSubmatch(expr, -1) {
		require.Subset(t, labels, strings.Split(m[1]+m[2], ", "), expr)
	}
}

// promtool runs promtool with args in a temporary directory that contains the given files.
func promtool(t *testing.T, files map[string][]byte, args ...string) {
	t.Helper()
	_, err := exec.LookPath("promtool")
	require.NoError(t, err, "promtool is missing; install it with hack/scripts/need test")
	cmd := exec.CommandContext(t.Context(), "promtool", args...)
	cmd.Dir = t.TempDir()
	for name, content := range files {
		require.NoError(t, os.WriteFile(filepath.Join(cmd.Dir, name), content, 0o644))
	}
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", out)
}

func read(t *testing.T, path string) []byte {
	t.Helper()
	b, err := os.ReadFile(path)
	require.NoError(t, err)
	return b
}
