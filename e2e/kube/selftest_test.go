//go:build kube

package kube

import (
	"bufio"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// selftest returns the command, which the caller must start.
func (s *space) selftest(args ...string) *exec.Cmd {
	return exec.CommandContext(s.t.Context(), filepath.Join(s.k.root, "bin", "kubectl-remora"),
		append([]string{"selftest", "--kubeconfig", s.k.config, "--step-timeout", waitTimeout.String()}, args...)...)
}

// requireNoSelftestLeftovers checks the API server and the nodes' disks for what a run has created.
func (s *space) requireNoSelftestLeftovers(output string) {
	s.t.Helper()
	found := regexp.MustCompile(`namespace (remora-selftest-\w+) and its data are deleted`).FindStringSubmatch(output)
	require.NotNil(s.t, found, output)
	require.NotContains(s.t, s.kubectl("get", "namespaces,volumeclasses,persistentvolumes"), found[1])
	s.until("the replicas, keys and tombstones to be deleted", func() bool {
		for _, node := range allNodes {
			if left, _ := filepath.Glob(filepath.Join(s.dataPath(node), found[1], "*", "*")); len(left) > 0 {
				return false
			}
		}
		keys, err := s.k.run(s.t.Context(), "", "get", "-n", "remora-keys", "secrets,configmaps", "--show-labels")
		return err == nil && !strings.Contains(keys, found[1])
	})
}

// TestSelftest runs all steps with a class that retains its volumes, and interrupts a second run.
func TestSelftest(t *testing.T) {
	b := newBackup(t)
	s := newLocalSpace(t)
	s.backedClass(b, "")
	class := s.storageClass("retained", "reclaimPolicy: Retain, volumeBindingMode: WaitForFirstConsumer, parameters: {class: "+s.name+"}")
	began := time.Now()
	out, err := s.selftest("--storage-class", class).CombinedOutput()
	t.Logf("FIGURE the self-test took %v:\n%s", time.Since(began).Round(time.Second), out)
	require.NoError(t, err)
	for _, about := range []string{"nodes", "links from n3", "volume", "commits", "sidecar", "move", "snapshot", "restore"} {
		require.Regexp(t, `(?m)^ok +`+about+":", string(out))
	}
	require.Contains(t, string(out), "the minimum for these disks and links is")
	s.requireNoSelftestLeftovers(string(out))
	require.Empty(t, b.packs(t))

	interrupted, printed := s.selftest("--storage-class", class), ""
	pipe, err := interrupted.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, interrupted.Start())
	for lines := bufio.NewScanner(pipe); lines.Scan(); printed += lines.Text() + "\n" {
		if strings.Contains(lines.Text(), " commits:") {
			require.NoError(t, interrupted.Process.Signal(os.Interrupt))
		}
	}
	require.Error(t, interrupted.Wait())
	require.NotContains(t, printed, "restore:")
	s.requireNoSelftestLeftovers(printed)

	out, err = s.selftest("--storage-class", "missing").CombinedOutput()
	require.Error(t, err)
	require.Contains(t, string(out), `--storage-class "missing" does not exist`)
}

// TestSelftestNamesFaults plants one fault at a time.
func TestSelftestNamesFaults(t *testing.T) {
	s := newFaultySpace(t)
	// fails runs the self-test, and calls meanwhile until it ends.
	fails := func(want string, meanwhile func()) string {
		t.Helper()
		var out []byte
		var err error
		running, ended := context.WithCancel(t.Context())
		go func() { out, err = s.selftest().CombinedOutput(); ended() }()
		for ; running.Err() == nil; pause(running, 200*time.Millisecond) {
			meanwhile()
		}
		t.Log(string(out))
		require.Error(t, err)
		require.Regexp(t, `(?m)^stops +`+want, string(out))
		return string(out)
	}
	defer s.drop("n2")
	s.drop("n2", between("tcp dport 9442", "n3")[0])
	require.Equal(t, 1, strings.Count(fails("link from n3 to n2: port 9442 is blocked", func() {}), "is blocked"))
	s.drop("n2", between("meta length gt 1200", "n1")[0])
	require.NotContains(t, fails("link from n1 to n2: wrong MTU", func() {}), "link from n3")
	s.drop("n2")

	defer s.throttleDisk("n3", 0)
	s.requireNoSelftestLeftovers(fails("disk of n3: slow disk", func() { s.throttleDisk("n3", 4) }))
	s.throttleDisk("n3", 0)

	s.kubectl("taint", "node", "n1", "node-role.kubernetes.io/control-plane:NoSchedule")
	defer s.kubectl("taint", "node", "n1", "node-role.kubernetes.io/control-plane-")
	fails("nodes: too few usable nodes: only 2 .* n1 is tainted", func() {})
}
