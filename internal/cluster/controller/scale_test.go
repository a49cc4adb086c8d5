//go:build scale

package controller_test

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/cluster/internal/delivery"
	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/health"
	"github.com/remora-storage/remora/volume/volumetest"
)

var scaleNodes = flag.Int("nodes", 1000, "number of nodes in TestScale; each has ten volumes")

// TestScale measures one real node plugin and the real controller among simulated nodes, at a tenth of
// the size and at the full size. It needs root and an idle machine.
func TestScale(t *testing.T) {
	program := buildProgram(t)
	var requests, written []float64
	for _, nodes := range []int{*scaleNodes / 10, *scaleNodes} {
		t.Run(strconv.Itoa(nodes), func(t *testing.T) {
			c := start(t)
			c.populate(nodes, 10)
			r, w := c.measurePlugin(program, nodes)
			requests, written = append(requests, r), append(written, w)
			assert.LessOrEqual(t, c.measurePasses(program), 200*time.Millisecond)
		})
	}
	require.Len(t, requests, 2)
	assert.InEpsilon(t, requests[0], requests[1], 0.2, "API requests")
	// How many changes one write covers depends on their timing, so the larger cluster can cause fewer.
	assert.Positive(t, written[1], "bytes written")
	assert.LessOrEqual(t, written[1], 1.2*written[0], "bytes written")
}

// TestOverviewAtScale times kubectl remora top -A, which reads what the first view of the web page does.
func TestOverviewAtScale(t *testing.T) {
	program, c := buildProgram(t), start(t)
	s := c.populate(200, 25)
	// The API server cannot reach the simulated node plugins, so its proxy responds for them.
	kubeconfig := c.behindProxy(func(w http.ResponseWriter, r *http.Request, api http.Handler) {
		if _, pod, isReport := strings.Cut(r.URL.Path, "/pods/https:"); isReport {
			node, _, _ := strings.Cut(pod, ":")
			_ = json.NewEncoder(w).Encode(s.Nodes[node].Report)
		} else {
			api.ServeHTTP(w, r)
		}
	})
	var rounds []time.Duration
	for range 5 {
		began := time.Now()
		out, err := exec.Command(program, "top", "-A", "--once", "-o", "json", "--kubeconfig", kubeconfig).CombinedOutput()
		rounds = append(rounds, time.Since(began))
		require.NoError(t, err, "%s", out)
		require.Equal(t, 5000, strings.Count(string(out), `"3/3"`))
		require.NotContains(t, string(out), "does not respond")
	}
	slices.Sort(rounds)
	t.Logf("FIGURE the overview of 5,000 volumes on 200 nodes took %v", rounds)
}

// populate creates cordoned nodes with healthy volumes and guards. It applies the
// controller's first changes beforehand, which would take minutes through the API server.
func (c *cluster) populate(nodes, volumesPerNode int) *rules.State {
	name := func(n int) string { return fmt.Sprint("n", n%nodes) }
	podSpec := corev1.PodSpec{Containers: []corev1.Container{{Name: "app", Image: "app"}}}
	self := &corev1.Pod{Namespace: "remora-system", Name: "test", Spec: podSpec}
	budget := &policyv1.PodDisruptionBudget{Namespace: "remora-system", Name: rules.Guard}
	c.create(budget)
	c.create(&corev1.Namespace{Name: v1alpha1.KeysNamespace})
	seed := []byte(rand.Text())
	c.create(&corev1.Secret{Namespace: v1alpha1.KeysNamespace, Name: delivery.IdentitySecret,
		Data: map[string][]byte{"seed": seed}})
	s := &rules.State{Now: time.Now(), Nodes: map[string]rules.Node{}, Self: self.DeepCopy(), GrantKey: delivery.NewIdentity(seed).GrantKey,
		Budgets: map[string]*policyv1.PodDisruptionBudget{rules.Guard: budget}}
	for n := range nodes {
		s.Nodes[name(n)] = rules.Node{Object: &corev1.Node{Spec: corev1.NodeSpec{Unschedulable: true}},
			Report: &health.Node{Replicas: map[string]health.Replica{}}}
	}
	for n := range volumesPerNode * nodes {
		o := volumetest.Ready(fmt.Sprint("db-", n), name(n), name(n+1), name(n+2+n/nodes))
		o.Status.Summary.Pod, o.Status.Summary.Node = "", ""
		o.Generation, o.Status.ObservedGeneration = 1, 1
		for i := range o.Status.Members {
			m := &o.Status.Members[i]
			m.Replica = volume.NewID()
			s.Nodes[m.Node].Report.Replicas[health.ReplicaKey(o.ID(), m.Replica)] = health.Replica{State: status.InSync}
		}
		s.Volumes = append(s.Volumes, o)
	}
	cfg := rules.Defaults()
	cfg.LostAfter = time.Hour
	decider := rules.New(cfg)
	decider.Decide(s)
	s.Now = s.Now.Add(time.Minute) // the condition Placement reports a cordon only after a delay
	var all errgroup.Group
	all.SetLimit(32)
	for _, a := range append(decider.Decide(s), rules.Action{Object: self}) {
		if a.Object.GetLabels()["app.kubernetes.io/name"] == rules.Guard {
			a.Object.GetLabels()[rules.LabelMayGo] = "true"
		}
		all.Go(func() error { return c.Create(c.t.Context(), a.Object) })
	}
	for node, n := range s.Nodes {
		all.Go(func() error {
			c.addNode(node, "zone", health.PluginTenant, n.Report.Replicas)
			return c.mergePatch(&corev1.Node{Name: node}, `{"spec":{"unschedulable":true}}`)
		})
	}
	require.NoError(c.t, all.Wait())
	return s
}

// behindProxy returns a kubeconfig whose requests go to serve, which can pass them on to the API server.
func (c *cluster) behindProxy(serve func(w http.ResponseWriter, r *http.Request, api http.Handler)) string {
	server, err := url.Parse(c.rest.Host)
	require.NoError(c.t, err)
	api := &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(server) }}
	api.Transport, err = rest.TransportFor(c.rest)
	require.NoError(c.t, err)
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { serve(w, r, api) }))
	c.t.Cleanup(proxy.Close)
	kubeconfig := c.t.TempDir() + "/config"
	require.NoError(c.t, os.WriteFile(kubeconfig, fmt.Appendf(nil, `{"apiVersion":"v1","kind":"Config","current-context":"c",
"contexts":[{"name":"c","context":{"cluster":"c"}}],"clusters":[{"name":"c","cluster":{"server":%q}}]}`, proxy.URL), 0o600))
	return kubeconfig
}

func (c *cluster) mergePatch(o client.Object, patch string) error {
	return c.Patch(c.t.Context(), o, client.RawPatch(types.MergePatchType, []byte(patch)))
}

func (c *cluster) run(program string, args ...string) (pid int, stop func()) {
	cmd := exec.Command(program, args...)
	cmd.Env = []string{"POD_NAME=test"}
	require.NoError(c.t, cmd.Start())
	return cmd.Process.Pid, func() { _, _ = cmd.Process.Kill(), cmd.Wait() }
}

// measurePlugin counts the API requests and the bytes written to disk by the plugin of n0, from its
// start and for 35 s, during which every keeper gets a new address.
func (c *cluster) measurePlugin(program string, nodes int) (requests, written float64) {
	t, dir, simulated := c.t, c.t.TempDir(), entry(health.Contact{Node: "n0"})
	require.NoError(t, c.Get(t.Context(), client.ObjectKeyFromObject(simulated), simulated))
	var count atomic.Int64
	kubeconfig := c.behindProxy(func(w http.ResponseWriter, r *http.Request, api http.Handler) { count.Add(1); api.ServeHTTP(w, r) })
	pid, stop := c.run(program, "node", "--node=n0", "--kubeconfig="+kubeconfig, "--kubelet-dir="+dir, "--root="+t.TempDir(),
		"--key-cache="+t.TempDir(), "--listen=", "--report-address=127.0.0.1:0")
	began := time.Now()
	for n := 1; n < nodes; n++ { // in an order that spreads out the peers of n0
		time.Sleep(time.Until(began.Add(5*time.Second + 28*time.Second*time.Duration(n)/time.Duration(nodes))))
		assert.NoError(t, c.mergePatch(entry(health.Contact{Node: fmt.Sprint("n", n*37%nodes)}), `{"data":{"keeper":"127.0.0.1:1"}}`))
	}
	time.Sleep(time.Until(began.Add(35 * time.Second)))
	counters, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", pid))
	stop()
	simulated.ResourceVersion = ""
	require.NoError(t, errors.Join(err, c.Update(t.Context(), simulated)))
	requests, written = float64(count.Load()), valueOf(counters, "write_bytes:")
	t.Logf("FIGURE a node sent %.0f API requests and wrote %.0f KiB", requests, written/1024)
	return requests, written
}

func valueOf(text []byte, name string) (value float64) {
	_, rest, _ := strings.Cut(string(text), "\n"+name+" ")
	_, _ = fmt.Sscan(rest, &value)
	return value
}

// measurePasses returns the median of five rounds, each the mean duration of five passes.
func (c *cluster) measurePasses(program string) time.Duration {
	kubeconfig, err := c.server.KubeconfigFor(accounts + "remora-controller")
	require.NoError(c.t, err)
	free := httptest.NewServer(nil)
	free.Close()
	_, stop := c.run(program, "controller", "--kubeconfig", kubeconfig, "--listen="+free.Listener.Addr().String(), "--lost-after=1h")
	defer stop()
	var metrics []byte
	after := func(passes float64) (sum, count float64) {
		require.Eventually(c.t, func() bool {
			if response, err := http.Get(free.URL + "/metrics"); err == nil {
				defer response.Body.Close()
				metrics, _ = io.ReadAll(response.Body)
			}
			count = valueOf(metrics, "remora_controller_pass_duration_seconds_count")
			return count >= passes
		}, 3*time.Minute, 500*time.Millisecond)
		return valueOf(metrics, "remora_controller_pass_duration_seconds_sum"), count
	}
	var rounds []time.Duration
	for sum, count := after(12); len(rounds) < 5; {
		nextSum, nextCount := after(count + 5)
		rounds = append(rounds, time.Duration((nextSum-sum)/(nextCount-count)*1e3)*time.Millisecond)
		sum, count = nextSum, nextCount
	}
	slices.Sort(rounds)
	c.t.Logf("FIGURE passes over %.0f healthy volumes took %v; the controller uses %.0f MiB",
		valueOf(metrics, `remora_controller_volumes{state="healthy"}`), rounds, valueOf(metrics, "process_resident_memory_bytes")/(1<<20))
	assert.Zero(c.t, valueOf(metrics, "remora_controller_silent_nodes"))
	return rounds[2]
}
