//go:build browser

package ui_test

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cmd/internal/overview"
	"github.com/remora-storage/remora/cmd/internal/ui"
	"github.com/remora-storage/remora/internal/finding"
)

var screenshots = flag.String("screenshots", "", "directory for a screenshot of each view, at two widths")

// troubled returns a cluster with a lost node, a full disk, a late backup and a running operation.
func troubled() overview.Cluster {
	const gib = 1 << 30
	now := time.Now()
	return overview.Cluster{Time: now,
		Findings: []finding.Finding{
			{Level: finding.Stops, About: "node n3", Text: "is not ready; affected volumes: 2", Fix: "bring node n3 back"},
			{Level: finding.Warns, About: "volume shop/orders", Text: "its snapshot is overdue", Fix: "check the bucket of class replicated"}},
		Disks: []overview.Disk{{Node: "n1", Path: "/mnt/nvme0", Used: 210 * gib, Free: 690 * gib, Promised: 520 * gib, Capacity: 880 * gib},
			{Node: "n2", Path: "/mnt/nvme0", Problem: "almost full", Used: 840 * gib, Free: 60 * gib, Promised: 860 * gib,
				Capacity: 880 * gib, DaysUntilFull: 2.5},
			{Node: "n3", Problem: "the node is not ready"}},
		Teams: []overview.Team{{Namespace: "shop", Volumes: 2, Unhealthy: 2, Size: 120 * gib, Used: 71 * gib, Budget: 500 * gib, Bucket: 48 * gib}},
		Volumes: []overview.Volume{
			{Namespace: "shop", Name: "pvc-1", Claim: "orders", Workload: "StatefulSet/db", Pods: 1, Class: "replicated", State: "Degraded",
				Copies: "2/3", Size: 100 * gib, Used: 62 * gib, Backup: overview.Backup{State: "Overdue", Late: true, RecoveryPoint: now.Add(-50 * time.Hour)}},
			{Namespace: "shop", Name: "pvc-2", Claim: "uploads", Workload: "Deployment/web", Class: "replicated", State: "Degraded",
				Copies: "2/3", Size: 20 * gib, Used: 9 * gib, Operation: "Revert (monday): Saving, step 2/4"}}}
}

// TestBrowser loads each view in Chromium, and checks the document that the browser has built.
func TestBrowser(t *testing.T) {
	hostile := troubled()
	hostile.Findings[0].Text, hostile.Volumes[0].Workload = markup, markup
	for _, c := range []struct {
		name, view string
		from       cluster
		want       string
	}{
		{"attention", "", cluster{all: troubled()}, "affected volumes: 2"},
		{"disks", "disks", cluster{all: troubled()}, "2.5 days"},
		{"teams", "teams", cluster{all: troubled()}, "48.0 GiB"},
		{"volumes", "volumes", cluster{all: troubled()}, "Deployment/web"},
		{"backups", "backups", cluster{all: troubled()}, "Overdue"},
		{"operations", "operations", cluster{all: troubled()}, "step 2/4"},
		{"empty", "", cluster{}, "Nothing needs attention"},
		{"unreachable", "", cluster{err: errors.New("connection refused")}, "connection refused"},
		{"tenant", "disks", cluster{all: overview.Cluster{Only: "shop"}}, "only namespace shop"},
		{"markup-in-findings", "", cluster{all: hostile}, "&lt;img"},
		{"markup-in-names", "volumes", cluster{all: hostile}, "&lt;img"},
	} {
		t.Run(c.name, func(t *testing.T) {
			server, err := ui.Open(ui.Config{Cluster: &c.from, Listen: "127.0.0.1:0"})
			require.NoError(t, err)
			defer server.Close()
			address := server.URL + "?view=" + c.view
			document := chromium(t, "--dump-dom", address)
			require.Contains(t, document, c.want)
			require.NotContains(t, document, "<img")
			for _, size := range [][2]int{{1400, 420}, {400, 800}} {
				if *screenshots != "" {
					chromium(t, fmt.Sprintf("--window-size=%d,%d", size[0], size[1]),
						"--screenshot="+filepath.Join(*screenshots, fmt.Sprintf("%s-%d.png", c.name, size[0])), address)
				}
			}
		})
	}
}

// chromium runs the browser, which can resolve no name, and returns its output.
func chromium(t *testing.T, args ...string) string {
	flags := []string{"--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
		"--disable-component-update", "--disable-sync", "--no-proxy-server", "--hide-scrollbars", "--user-data-dir=" + t.TempDir(),
		"--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"}
	if os.Geteuid() == 0 {
		flags = append(flags, "--no-sandbox")
	}
	out, err := exec.CommandContext(t.Context(), "chromium", append(flags, args...)...).Output()
	require.NoError(t, err)
	return string(out)
}
