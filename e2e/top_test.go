package e2e

import (
	"encoding/json"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// frozenPeers stops both peers with SIGSTOP while an application syncs. `remora top` must show the
// blocked fsync. Afterwards, `remora trace`, the exported spans and the metrics must attribute the
// wait to the peers or to the resulting election.
func frozenPeers(t *testing.T, i *instance) {
	ledger, pods := i.ledger("db-0"), i.status().Pods
	defer ledger.kill()
	ledger.waitForAcks(3)
	signal := func(s syscall.Signal) {
		for _, p := range pods {
			if p.Name != "db-0" && p.PID != nil {
				require.NoError(t, syscall.Kill(*p.PID, s))
			}
		}
	}
	signal(syscall.SIGSTOP)
	defer signal(syscall.SIGCONT)
	hung := i.hangingFsync()
	signal(syscall.SIGCONT)
	ledger.waitForAcks(3)

	var slow struct{ SpanID, WaitedFor string }
	causes := []string{"peer", "election", "peer_disk"} // a peer may be stopped mid-sync
	blamed := func(line string) bool {
		return json.Unmarshal([]byte(line), &slow) == nil && slices.Contains(causes, slow.WaitedFor)
	}
	for began := time.Now(); ; {
		out := i.runOnceJSON("trace", "--slow", (hung / 2).String())
		if slices.ContainsFunc(lines(out), blamed) {
			break
		}
		require.Less(t, time.Since(began), time.Minute, out)
	}
	require.Eventually(t, func() bool {
		spans := readSpans(t, filepath.Join(i.dir, "traces", "db-0.jsonl"))
		commit := find(spans, func(s span) bool { return s.ParentSpanID == slow.SpanID && s.Name == "commit" })
		waits := map[string]bool{}
		for _, s := range spans {
			waits[s.SpanID] = s.Name == "commit"
		}
		return commit != nil && find(spans, func(s span) bool { return s.ParentSpanID == commit.SpanID }) != nil &&
			find(spans, func(s span) bool { return s.Name == "journal" && waits[s.ParentSpanID] }) != nil
	}, time.Minute, 100*time.Millisecond, "the slow fsync lacks child spans, or no commit span has a local journal span")

	text := metricsText(t, filepath.Join(i.dir, "run", "db-0", "sidecar.sock"))
	for _, series := range []string{
		`remora_fuse_wait_seconds_total\{op="fsync",volume="data-db-0",waited_for="` + slow.WaitedFor + `"\}`,
		`remora_replicate_duration_seconds_count\{node="node-\d",volume="data-db-0"\}`,
		`remora_journal_sync_duration_seconds_count\{disk="[^"]+"\}`,
		`remora_volume_used_bytes\{volume="data-db-0"\}`,
	} {
		require.Regexp(t, series+` [0.]*[1-9]`, text)
	}
}

// hangingFsync polls `remora top` until an fsync has been blocked for a second, and returns how
// long the fsync has waited.
func (i *instance) hangingFsync() time.Duration {
	for began := time.Now(); ; {
		var report struct {
			Volumes []struct {
				InFlight struct {
					OldestOp    string
					OldestNanos time.Duration
				}
			}
		}
		out := i.runOnceJSON("top", "--interval", "100ms")
		require.NoError(i.t, json.Unmarshal([]byte(out), &report), out)
		for _, v := range report.Volumes {
			if v.InFlight.OldestOp == "fsync" && v.InFlight.OldestNanos >= time.Second {
				return v.InFlight.OldestNanos
			}
		}
		require.Less(i.t, time.Since(began), time.Minute, out)
	}
}

func (i *instance) runOnceJSON(args ...string) string {
	args = append(args, "--once", "-o", "json", "--dir", i.dir)
	return strings.TrimSpace(i.program("", nil, programs.Remora, args...).run(time.Minute))
}
