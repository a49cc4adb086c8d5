package main

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestFailoverFlags(t *testing.T) {
	cfg, err := parseFailover([]string{"-rounds", "3", "-size", "2048", "-files", "5000"})
	require.NoError(t, err)
	require.Equal(t, failoverConfig{remora: "bin/remora", rounds: 3, sizeMiB: 2048, files: 5000, timeout: 10 * time.Minute}, cfg)
	for _, bad := range [][]string{{"-rounds", "0"}, {"-size", "0"}, {"-files", "-1"}, {"-files", "1"}, {"-changed", "11"}, {"-changed", "-1"}, {"more"}} {
		_, err := parseFailover(bad)
		require.Error(t, err, "%v", bad)
	}
}

// TestParseRemoraOutput checks the parsing of the remora output lines that `bench failover` takes
// its figures from. If those lines change, the patterns in failover.go must change too.
func TestParseRemoraOutput(t *testing.T) {
	require.Equal(t, "747ms", string(afterStart.FindSubmatch([]byte("node node-0 failed, node node-3 takes its place\npod db-0 is mounted again, 747ms after it started on the new node\n"))[1]))
	line := func(bytes, took string) string {
		return "db-0 | 2026-11-22T07:00:24Z INFO  state transfer complete from=001eb6b957a09224 index=6 bytes=" + bytes + " took=" + took + "\n"
	}
	log := filepath.Join(t.TempDir(), "log")
	old := line("999999", "9s")
	require.NoError(t, os.WriteFile(log, []byte(old+line("10", "1ms")+line("1048576", "1.5s")+"something else\n"), 0o600))
	b := &bench{rig: &rig{log: log}}
	bytes, took, err := b.largestStateTransfer(len(old))
	require.NoError(t, err)
	require.Equal(t, int64(1048576), bytes)
	require.Equal(t, 1500*time.Millisecond, took)
}

func TestTouch(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "content"), make([]byte, 16384), 0o600))
	_, err := touch(touchArgs{dir, 16384})
	require.NoError(t, err)
	_, err = touch(touchArgs{dir, 1 << 20})
	require.Error(t, err, "a data file that is too short must cause an error")
}

func TestWaitInSyncFailsWithoutStatus(t *testing.T) {
	b := &bench{rig: &rig{binary: "/bin/true", dir: t.TempDir()}}
	_, _, err := b.waitInSync(context.Background(), time.Second)
	require.Error(t, err)
}
