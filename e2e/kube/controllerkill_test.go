//go:build kube

package kube

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
)

// harmlessWrite matches the requests that change no state that the controller's rules read.
var harmlessWrite = regexp.MustCompile(`/(leases|events)(/|$)`)

// killedController runs the controller outside the cluster, behind a proxy for the API server. After
// each successful write, the proxy kills the controller instead of passing on the response.
type killedController struct {
	mu      sync.Mutex
	process *os.Process
	writes  []string // method and path
}

func (c *killedController) onResponse(r *http.Response) error {
	if r.Request.Method == http.MethodGet || r.StatusCode >= http.StatusMultipleChoices || harmlessWrite.MatchString(r.Request.URL.Path) {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.writes = append(c.writes, r.Request.Method+" "+r.Request.URL.Path)
	return errors.Join(errors.New("the controller was killed"), c.process.Kill())
}

// run restarts the controller whenever it exits, until ctx is canceled.
func (c *killedController) run(ctx context.Context, program, kubeconfig string) error {
	for ctx.Err() == nil {
		cmd := exec.CommandContext(ctx, program, "controller", "--listen=", "--kubeconfig="+kubeconfig)
		cmd.Env = []string{"POD_NAME=killed"} // the same name takes over the leader Lease at once
		c.mu.Lock()
		err := cmd.Start()
		c.process = cmd.Process
		c.mu.Unlock()
		if err == nil {
			err = cmd.Wait()
		}
		if ctx.Err() == nil && (cmd.ProcessState == nil || cmd.ProcessState.Exited()) {
			return fmt.Errorf("the controller ended without being killed: %w", err)
		}
	}
	return nil
}

// killedAfter returns the writes after which the controller was killed.
func (c *killedController) killedAfter() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return strings.Join(c.writes, "\n")
}

// killControllerAfterWrites replaces the cluster's controllers with a killedController until the test
// ends.
func (s *space) killControllerAfterWrites() *killedController {
	t, c := s.t, &killedController{}
	cfg, err := clientcmd.BuildConfigFromFlags("", s.k.config)
	require.NoError(t, err)
	cfg.Impersonate.UserName = "system:serviceaccount:remora-system:remora-controller"
	target, err := url.Parse(cfg.Host)
	require.NoError(t, err)
	proxy := &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(target) },
		ModifyResponse: c.onResponse, FlushInterval: -1, ErrorLog: log.New(io.Discard, "", 0)}
	proxy.Transport, err = rest.TransportFor(cfg)
	require.NoError(t, err)
	server := httptest.NewServer(proxy)
	t.Cleanup(server.Close)
	kubeconfig := filepath.Join(t.TempDir(), "kubeconfig")
	require.NoError(t, os.WriteFile(kubeconfig, []byte("current-context: c\ncontexts: [{name: c, context: {cluster: c}}]\n"+
		"clusters: [{name: c, cluster: {server: '"+server.URL+"'}}]\n"), 0o600))

	scale := func(replicas string) {
		_, err := s.k.run(context.WithoutCancel(t.Context()), "", "-n", "remora-system", "scale", "deployment/remora-controller", "--replicas="+replicas)
		require.NoError(t, err)
	}
	scale("0")
	ended := make(chan error, 1)
	go func() { ended <- c.run(t.Context(), filepath.Join(s.k.root, "bin", "remora-cluster"), kubeconfig) }()
	t.Cleanup(func() {
		err := <-ended
		scale("2")
		require.NoError(t, err)
	})
	s.until("the cluster's controllers to end", func() bool {
		out, err := s.k.run(t.Context(), "", "-n", "remora-system", "get", "pods", "-l", "app.kubernetes.io/name=remora-controller", "-o", "name")
		return err == nil && out == ""
	})
	return c
}

// TestClaimWithKilledController provisions, expands, reuses and deletes a claim while the controller
// is killed after each of its writes.
func TestClaimWithKilledController(t *testing.T) {
	s := newFaultySpace(t)
	controller := s.killControllerAfterWrites()
	s.apply(claimedStatefulSet("db", "remora", "1Gi", writerContainer("data", "-pause", "20ms")))
	p, volume := s.ready("db-0"), s.bound("data-db-0")
	s.inSync(volume, 3)
	s.waitForWrites(p)
	s.expand("data-db-0", "2Gi")
	require.Equal(t, 2048, s.mebibytes("db-0", "writer"))
	acknowledged, _ := progress(s.logOnNode(p, "writer"))
	s.kubectl("delete", "pod", "db-0")
	s.podAfter(p)
	require.GreaterOrEqual(t, s.waitForResume("db-0"), acknowledged)
	require.Equal(t, volume, s.kubectl("get", "volumes.remora.dev", "-o", "jsonpath={.items[*].metadata.name}"))

	s.kubectl("delete", "statefulset", "db")
	s.gone("pv", volume)
	s.gone("volumes.remora.dev", volume)
	writes := controller.killedAfter()
	t.Logf("FIGURE killed %d times:\n%s", strings.Count(writes, "\n")+1, writes)
	for _, write := range []string{"POST .*/volumes", "POST .*/persistentvolumes", ".*/data-db-0/status", "DELETE .*/volumes/" + volume} {
		require.Regexp(t, "(?m)^"+write+"$", writes)
	}
}
