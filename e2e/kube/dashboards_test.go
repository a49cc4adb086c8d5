//go:build kube

package kube

import (
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// TestDashboards runs every query of the dashboards on a real Prometheus, which scrapes as the PodMonitors
// specify. It also checks that the overview and the metrics name the claim, its workload and its bucket space.
func TestDashboards(t *testing.T) {
	s := newFaultySpace(t)
	s.annotateNamespace(v1alpha1.AnnotationBudget, "10Gi")
	s.backedClass(newBackup(t), "")
	s.applyBacked(statefulSet("db", 1, shell("app", "data",
		"while :; do echo x >>/data/f; sync /data/f; dd if=/data/f of=/dev/null iflag=direct; ls /data/$RANDOM; sleep 0.2; done")), s.name, "")
	s.ready("db-0")
	s.mustRemora("snapshot", "create", "first", "-l", "app=db")
	prometheus := s.startPrometheus()

	queries := []string{`remora_volume_info{namespace="$namespace",workload="StatefulSet/db"}`}
	for _, file := range []string{"cluster.json", "dashboard.json"} {
		var dashboard struct {
			Panels []struct{ Targets []struct{ Expr string } }
		}
		text, err := os.ReadFile(filepath.Join(s.k.root, "manifests/components/monitoring", file))
		require.NoError(t, err)
		require.NoError(t, json.Unmarshal(text, &dashboard))
		for _, panel := range dashboard.Panels {
			for _, target := range panel.Targets {
				queries = append(queries, target.Expr)
			}
		}
	}
	variables := strings.NewReplacer("$__rate_interval", "1m", "$namespace", s.name, "$volume", "data-db-0")
	require.EventuallyWithT(t, func(t *assert.CollectT) {
		for _, query := range queries {
			response, err := http.Get("http://" + prometheus + "/api/v1/query?query=" + url.QueryEscape(variables.Replace(query)))
			require.NoError(t, err)
			var found struct{ Data struct{ Result []any } }
			err = json.NewDecoder(response.Body).Decode(&found)
			response.Body.Close()
			require.NoError(t, err)
			require.Equal(t, http.StatusOK, response.StatusCode, query)
			if !strings.Contains(query, "remora_fetch_") { // has series only after reads during a rebuild
				assert.NotEmpty(t, found.Data.Result, query)
			}
		}
	}, 90*time.Second, 3*time.Second)
	s.until("the bucket space", func() bool {
		return s.kubectl("get", "storagereports", "-o", "jsonpath={.items[0].status.bucketBytes}") != ""
	})
}

// startPrometheus returns the address of a Prometheus that scrapes the cluster until the test ends.
func (s *space) startPrometheus() string {
	t := s.t
	s.kubectl("create", "serviceaccount", "scraper")
	s.kubectl("create", "clusterrolebinding", s.name, "--clusterrole=remora-metrics", "--serviceaccount="+s.name+":scraper")
	s.kubectl("patch", "clusterrolebinding", s.name, "--type=merge", "-p", fmt.Sprintf(
		`{"metadata":{"ownerReferences":[{"apiVersion":"v1","kind":"Namespace","name":%q,"uid":%q}]}}`,
		s.name, s.kubectl("get", "namespace", s.name, "-o", "jsonpath={.metadata.uid}")))
	token := strings.TrimSpace(s.kubectl("create", "token", "scraper"))
	config := "global: {scrape_interval: 2s}\nscrape_configs:\n"
	for _, job := range [][4]string{{"sidecar", "node", "9441", "/metrics/sidecars"}, {"node", "node", "9441", "/metrics"},
		{"keeper", "keeper", "9445", "/metrics"}, {"controller", "controller", "9446", "/metrics"}} {
		var targets []string
		for ip := range strings.FieldsSeq(s.kubectl("-n", "remora-system", "get", "pods", "-l", "app.kubernetes.io/name=remora-"+job[1],
			"-o", "jsonpath={.items[*].status.podIP}")) {
			targets = append(targets, fmt.Sprintf("%q", net.JoinHostPort(ip, job[2])))
		}
		config += fmt.Sprintf("- {job_name: remora-%s, metrics_path: %s, honor_labels: true, authorization: {credentials: %q},\n"+
			"  static_configs: [{targets: [%s]}], metric_relabel_configs: [{source_labels: [tenant], regex: (.+), target_label: namespace}]}\n",
			job[0], job[3], token, strings.Join(targets, ","))
	}
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "config.yaml"), []byte(config), 0o600))
	address, _ := freeAddress(t, "127.0.0.1")
	cmd := exec.CommandContext(t.Context(), "prometheus", "--config.file="+dir+"/config.yaml", "--storage.tsdb.path="+dir+"/data",
		"--web.listen-address="+address)
	require.NoError(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() }) // it is killed
	return address
}
