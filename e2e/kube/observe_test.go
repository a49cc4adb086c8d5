//go:build kube

package kube

import (
	"bufio"
	"io"
	"net/http"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestObserve checks that top, trace and ui reach a sidecar through a port-forward, and that traces
// are not served on the pod network.
func TestObserve(t *testing.T) {
	parallel(t)
	s := newSpace(t)
	s.apply(statefulSet("db", 1, writerContainer("data")))
	program := filepath.Join(s.k.root, "bin", "kubectl-remora")
	s.ready("db-0")
	command := func(namespace, line string) *exec.Cmd {
		args := append(strings.Fields(line), "--kubeconfig", s.k.config, "-n", namespace)
		return exec.CommandContext(t.Context(), program, args...)
	}
	run := func(namespace, line string) string {
		out, err := command(namespace, line).CombinedOutput()
		require.NoError(t, err, string(out))
		return string(out)
	}
	s.until("top shows fsyncs", func() bool { return strings.Contains(run(s.name, "top --once"), "  fsync ") })
	require.Contains(t, run(s.name, "trace --once --slow 0"), "data-db-0 fsync")
	require.Contains(t, run(s.name, "trace rule data-db-0 slow:7ms"), "data-db-0: slow:7ms")
	require.Equal(t, "no volume is open\n", run("kube-public", "top --once"))

	ui := command(s.name, "ui")
	out, err := ui.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, ui.Start())
	t.Cleanup(func() { _ = ui.Wait() }) // the test's context kills the process
	line, err := bufio.NewReader(out).ReadString('\n')
	require.NoError(t, err)
	_, address, _ := strings.Cut(strings.TrimSpace(line), ": ")
	response, err := http.Get(address + "?volume=data-db-0")
	require.NoError(t, err)
	defer response.Body.Close()
	page, err := io.ReadAll(response.Body)
	require.NoError(t, err)
	require.Contains(t, string(page), "trace rule slow:7ms")

	_, err = s.k.run(t.Context(), "", "get", "--raw", "/api/v1/namespaces/"+s.name+"/pods/db-0:9440/proxy/traces")
	require.ErrorContains(t, err, "not served on the pod network")
}
