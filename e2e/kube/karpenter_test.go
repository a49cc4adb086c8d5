//go:build kube

package kube

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/e2e/cluster/binaries"
)

// cloud starts and stops the nodes that Karpenter requests; see e2e/cluster/karpenter.
type cloud struct {
	*space
	dir string
}

// instance is the part of a NodeClaim that a cloud provider passes to a kubelet.
type instance struct {
	metav1.ObjectMeta `json:"metadata"`
	Status            struct{ ProviderID string }
}

var poolNodes = []string{"n2", "n3", "n4", "n5", "n6"}

// startKarpenter replaces n2 and n3 with an empty NodePool in three zones, until the test ends.
func (s *space) startKarpenter() *cloud {
	t, c := s.t, &cloud{s, s.t.TempDir()}
	program, source, err := binaries.Autoscaler(t.Context(), os.Stderr)
	require.NoError(t, err)
	crds := []string{"-f", filepath.Join(source, "pkg/apis/crds"), "-f", filepath.Join(source, "kwok/apis/crds")}
	s.kubectl(append([]string{"apply", "--server-side"}, crds...)...)
	s.removeNode("n2")
	s.removeNode("n3")
	var offerings []string
	for _, zone := range []string{"a", "b", "c"} {
		offerings = append(offerings, fmt.Sprintf(`{"Price": 1, "Requirements": [{"key": %q, "operator": "In", "values": [%q]},
{"key": "karpenter.sh/capacity-type", "operator": "In", "values": ["on-demand"]}]}`, corev1.LabelTopologyZone, zone))
	}
	machines := filepath.Join(c.dir, "types.json")
	require.NoError(t, os.WriteFile(machines, fmt.Appendf(nil, `[{"name": "test", "architecture": %q, "operatingSystems": ["linux"],
"resources": {"cpu": "2", "memory": "8Gi", "ephemeral-storage": "10Gi"}, "offerings": [%s]}]`, runtime.GOARCH, strings.Join(offerings, ",")), 0o600))
	log, err := os.Create(filepath.Join(c.dir, "log"))
	require.NoError(t, err)
	karpenter := exec.Command(program, "--disable-leader-election", "--metrics-port=0", "--health-probe-port=0",
		"--batch-max-duration=3s", "--instance-types-file-path="+machines)
	karpenter.Env = []string{"KUBECONFIG=" + s.k.config, "INSTANCES=" + c.dir, "NODES=" + strings.Join(poolNodes, " ")}
	karpenter.Stdout, karpenter.Stderr, karpenter.SysProcAttr = log, log, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	s.until("Karpenter's CRDs", func() bool {
		return s.tryApply("{apiVersion: karpenter.kwok.sh/v1alpha1, kind: KWOKNodeClass, metadata: {name: test}}") == nil
	})
	require.NoError(t, karpenter.Start())
	ctx, stop := context.WithCancel(t.Context())
	var machinesRun sync.WaitGroup
	for _, node := range poolNodes {
		machinesRun.Go(func() { c.operate(ctx, node) })
	}
	t.Cleanup(func() {
		stop()
		machinesRun.Wait()
		_, _, _ = karpenter.Process.Kill(), karpenter.Wait(), log.Close()
		if text, _ := os.ReadFile(log.Name()); t.Failed() {
			t.Log("Karpenter's log:\n", tail(regexp.MustCompile(`.*"message":"Starting .*\n`).ReplaceAllString(string(text), ""), 60))
		}
		require.NoError(t, c.dismantle(context.Background(), crds))
	})
	c.setPool("Never", "0")
	return c
}

// setPool sets the lifetime of new nodes, and how many nodes consolidation may remove at once.
func (c *cloud) setPool(expireAfter, consolidations string) {
	c.apply(fmt.Sprintf(`{apiVersion: karpenter.sh/v1, kind: NodePool, metadata: {name: pool}, spec: {
disruption: {consolidateAfter: 5s, budgets: [{nodes: "0", reasons: [Drifted]}, {nodes: %q}]},
template: {spec: {expireAfter: %s, requirements: [], nodeClassRef: {group: karpenter.kwok.sh, kind: KWOKNodeClass, name: test}}}}}`,
		consolidations, expireAfter))
}

// operate launches and terminates the instances of one node name, until ctx is canceled.
func (c *cloud) operate(ctx context.Context, node string) {
	file := filepath.Join(c.dir, node)
	for running := false; ctx.Err() == nil; pause(ctx, 500*time.Millisecond) {
		text, absent := os.ReadFile(file)
		var err error
		if _, notStopped := os.Stat(file + ".stop"); notStopped == nil {
			running, err = false, errors.Join(c.k.cluster(ctx, "node-kill", node), os.Remove(file+".stop"), os.RemoveAll(file))
		} else if absent == nil && !running {
			running, err = true, c.launch(ctx, node, text)
		}
		if err != nil && ctx.Err() == nil {
			c.t.Errorf("instance %s: %v", node, err)
		}
	}
}

func (c *cloud) launch(ctx context.Context, node string, claim []byte) error {
	var i instance
	if err := json.Unmarshal(claim, &i); err != nil {
		return err
	}
	object := &corev1.Node{Name: node, Labels: i.Labels, Spec: corev1.NodeSpec{ProviderID: i.Status.ProviderID,
		Taints: []corev1.Taint{{Key: "karpenter.sh/unregistered", Effect: corev1.TaintEffectNoExecute}}}}
	for apierrors.IsAlreadyExists(c.k.objects.Create(ctx, object.DeepCopy())) { // the previous instance's Node is being deleted
		pause(ctx, time.Second)
	}
	return c.startEmptyNode(ctx, node)
}

// dismantle removes Karpenter's nodes and objects. The test's own cleanup then starts n2 and n3.
func (c *cloud) dismantle(ctx context.Context, crds []string) error {
	var errs []error
	for _, node := range poolNodes {
		object := &corev1.Node{Name: node}
		errs = append(errs, c.k.cluster(ctx, "node-kill", node), os.RemoveAll(c.dataPath(node)), client.IgnoreNotFound(
			c.k.objects.Patch(ctx, object, client.RawPatch(types.MergePatchType, []byte(`{"metadata":{"finalizers":null}}`)))),
			client.IgnoreNotFound(c.k.objects.Delete(ctx, object)))
		_, err := c.k.run(ctx, "", "delete", "pods", "-A", "--force", "--field-selector", "spec.nodeName="+node)
		errs = append(errs, err)
	}
	claims, err := c.k.run(ctx, "", "get", "nodeclaims", "-o", "name")
	for claim := range strings.FieldsSeq(claims) {
		_, err := c.k.run(ctx, "", "patch", claim, "--type=merge", "-p", `{"metadata":{"finalizers":null}}`)
		errs = append(errs, err)
	}
	_, errCRDs := c.k.run(ctx, "", append([]string{"delete"}, crds...)...)
	return errors.Join(append(errs, err, errCRDs)...)
}

// nodes returns the names of the pool's nodes, and whether none of them is being removed.
func (c *cloud) nodes() (names []string, steady bool) {
	var list corev1.NodeList
	steady = c.k.objects.List(c.t.Context(), &list, client.HasLabels{"karpenter.sh/nodepool"}) == nil
	for _, n := range list.Items {
		names, steady = append(names, n.Name), steady && n.DeletionTimestamp == nil && len(n.Spec.Taints) == 0
	}
	return names, steady
}

// awaitPool waits until the pool has n nodes, and a volume has a replica in each zone.
func (c *cloud) awaitPool(n int, volume string) {
	c.t.Helper()
	c.until(fmt.Sprint(n, " nodes in the pool"), func() bool { names, steady := c.nodes(); return steady && len(names) == n })
	c.inSync(volume, 3)
	c.until("a replica in each zone", func() bool {
		args := append([]string{"get", "nodes", "-o", `jsonpath={..labels.topology\.kubernetes\.io/zone}`}, c.object(volume).Status.Nodes...)
		out, _ := c.try(args...) // a node may be gone
		return slices.Equal(slices.Sorted(strings.FieldsSeq(out)), []string{"a", "b", "c"})
	})
}

func (c *cloud) uidOf(node string) string {
	uid, _ := c.try("get", "node", node, "--ignore-not-found", "-o", "jsonpath={.metadata.uid}") // the caller polls
	return uid
}

// TestKarpenter runs PostgreSQL in a NodePool of the real Karpenter, which starts without nodes.
func TestKarpenter(t *testing.T) {
	s := newFaultySpace(t)
	c := s.startKarpenter()
	s.class(s.name, "{replicas: 3, keepFor: 0s, nodeSelector: {karpenter.sh/nodepool: pool}}")
	class := s.storageClass("pool", "volumeBindingMode: WaitForFirstConsumer, parameters: {class: "+s.name+"}")
	const needsOwnNode = `nodeSelector: {karpenter.sh/nodepool: pool}, affinity: {podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution:
[{topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: filler}}}]}}, containers:`
	s.apply(strings.Replace(claimedStatefulSet("pg", class, "1Gi", postgresServer()), "containers:", needsOwnNode, 1))
	p, volume := s.ready("pg-0"), s.bound("data-pg-0")
	s.initPostgres(p)
	c.awaitPool(3, volume)
	t.Log("Karpenter has added a node for the claim, and two for its replicas")
	load := s.startPostgresLoad("pg-0")
	defer load.stop()
	s.waitForLoad(load)

	pool, _ := c.nodes()
	for _, node := range slices.DeleteFunc(pool, func(node string) bool { return node == p.Spec.NodeName }) {
		s.apply(barePod("filler-"+node, "labels: {app: filler}", "nodeName: "+node+",", plainContainer()))
	}
	lost, began := p.Spec.NodeName, time.Now()
	c.setPool("4m", "0")
	s.clusterCommand("node-kill", lost)
	p = s.podAfter(p)
	t.Logf("FIGURE the pod ran on a new node %v after its node was lost", time.Since(began).Round(time.Second))
	expiring := c.uidOf(p.Spec.NodeName)
	c.setPool("Never", "0")
	s.kubectl("delete", "pods", "-l", "app=filler")
	s.kubectl("delete", "node", lost, "--wait=false")
	s.waitForLoad(load)

	s.until("the pod's node to expire", func() bool { return c.uidOf(p.Spec.NodeName) != expiring })
	p = s.waitForLoad(load)
	c.awaitPool(3, volume)
	t.Log("the expired node is gone")

	// A spot notice deletes the node, which loses its power two minutes later at the latest.
	noticed, began := c.uidOf(p.Spec.NodeName), time.Now()
	s.kubectl("delete", "node", p.Spec.NodeName, "--wait=false")
	next := s.podAfter(p)
	t.Logf("FIGURE the pod ran again %v after a spot notice", time.Since(began).Round(time.Second))
	if c.uidOf(p.Spec.NodeName) == noticed {
		s.clusterCommand("node-kill", p.Spec.NodeName)
	}
	require.Equal(t, next.UID, s.waitForLoad(load).UID)
	c.awaitPool(3, volume)

	// A fourth node gets a replica, and then two nodes of one zone can be consolidated.
	follower := slices.DeleteFunc(s.object(volume).Status.Nodes, func(node string) bool { return node == next.Spec.NodeName })[0]
	zone := s.kubectl("get", "node", follower, "-o", `jsonpath={.metadata.labels.topology\.kubernetes\.io/zone}`)
	s.apply(barePod("extra", "", fmt.Sprintf(`nodeSelector: {%s: %s}, affinity: {podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution:
[{topologyKey: kubernetes.io/hostname, namespaces: [remora-system], labelSelector: {matchLabels: {app.kubernetes.io/name: remora-guard}}}]}},`,
		corev1.LabelTopologyZone, zone), plainContainer()))
	s.ready("extra")
	s.kubectl("annotate", "pod", "extra", "karpenter.sh/do-not-disrupt=true")
	consolidated := c.uidOf(follower)
	c.setPool("Never", "1")
	s.until("the consolidation of "+follower, func() bool { return c.uidOf(follower) != consolidated })
	c.awaitPool(3, volume)

	s.requireSameReplicas(volume)
	p, numbers := s.waitForLoad(load), load.stop()
	s.requireCommits(p, numbers)
	require.Empty(t, s.eventsOf(s.name, "NoMajority"))
	t.Logf("FIGURE %d commits acknowledged, none lost", len(numbers))
	s.kubectl("delete", "statefulset/pg", "pod/extra", "pvc/data-pg-0", "--cascade=foreground")
	s.gone("volumes.remora.dev", volume)
}
