package controller_test

import (
	"bytes"
	"crypto/tls"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/yaml"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/e2e/cluster/apiserver"
	"github.com/remora-storage/remora/internal/cluster/controller/reader"
	"github.com/remora-storage/remora/internal/cluster/node/kube"
	"github.com/remora-storage/remora/internal/identity"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/health"
	"github.com/remora-storage/remora/volume/volumetest"
)

var volumes = flag.Int("volumes", 100, "number of volumes that TestManyNodes places")

// cluster is a real API server with Remora's CRDs, RBAC rules and admission policies. It has no
// kubelet.
type cluster struct {
	client.Client
	t      *testing.T
	server *apiserver.Server
	rest   *rest.Config
}

const accounts = "system:serviceaccount:remora-system:"

func start(t *testing.T) *cluster {
	c := &cluster{t: t, server: apiserver.Start(t)}
	var err error
	c.rest, err = clientcmd.BuildConfigFromFlags("", c.server.Kubeconfig)
	require.NoError(t, err)
	c.rest.QPS = -1
	c.Client = c.as(rest.ImpersonationConfig{})
	for name := range strings.FieldsSeq("namespace crd-volumes crd-volumeclasses rbac-node rbac-controller policies-copies " +
		"policies-accounts crd-snapshots crd-reports snapshots") {
		c.apply("base/" + name)
	}
	c.create(&corev1.Namespace{Name: "shop"})
	c.until("the CRD is served", func() bool { return c.List(t.Context(), &v1alpha1.VolumeObjectList{}) == nil })
	return c
}

// apply creates the objects of a file below manifests.
func (c *cluster) apply(name string) {
	text, err := os.ReadFile("../../../manifests/" + name + ".yaml")
	require.NoError(c.t, err)
	for documents := yaml.NewYAMLToJSONDecoder(bytes.NewReader(text)); ; {
		var o unstructured.Unstructured
		if err := documents.Decode(&o); errors.Is(err, io.EOF) {
			return
		}
		c.create(&o)
	}
}

func (c *cluster) as(who rest.ImpersonationConfig) client.Client {
	cfg := rest.CopyConfig(c.rest)
	cfg.Impersonate = who
	objects, err := reader.NewClient(cfg)
	require.NoError(c.t, err)
	return objects
}

func (c *cluster) create(o client.Object) {
	c.t.Helper()
	require.NoError(c.t, c.Create(c.t.Context(), o))
}

func (c *cluster) until(what string, ok func() bool) {
	c.t.Helper()
	require.Eventually(c.t, ok, 5*time.Minute, 200*time.Millisecond, what)
}

// refuses retries request until it fails with the expected text, because a new admission policy
// takes effect with a delay.
func (c *cluster) refuses(why string, request func() error) {
	c.t.Helper()
	c.until(why, func() bool { return strings.Contains(fmt.Sprint(request()), why) })
}

func TestTheAPIServerRefuses(t *testing.T) {
	c, ctx := start(t), t.Context()
	plugin := client.NewDryRunClient(c.as(rest.ImpersonationConfig{UserName: accounts + "remora-node",
		Extra: map[string][]string{"authentication.kubernetes.io/node-name": {"n1"}}}))
	o := volumetest.Ready("db-0", "n1", "n2", "n3")
	c.create(o)
	type object = v1alpha1.VolumeObject
	for why, change := range map[string]func(*object){
		"cannot shrink":           func(o *object) { o.Spec.Size-- },
		"allowed are 1, 3 and 5":  func(o *object) { o.Spec.Replicas = 2 },
		"set replicas to 1 first": func(o *object) { o.Spec.Replicas, o.Spec.Witness = 2, true },
		"epoch cannot decrease":   func(o *object) { o.Status.Epoch = 0 },
		"to an earlier phase":     func(o *object) { o.Status.Phase = v1alpha1.VolumePending },
		"volume ID is immutable":  func(o *object) { o.Status.ID = "other" },
		"Duplicate value":         func(o *object) { o.Status.Members[1].Replica = o.Status.Members[0].Replica },
	} {
		changed := o.DeepCopy()
		change(changed)
		require.ErrorContains(t, plugin.Update(ctx, changed), why)
	}
	o.Status.OwnerPod = "other"
	c.refuses("is managed by Remora", func() error { return c.Update(ctx, o.DeepCopy(), client.DryRunAll) })
	gitOps := c.as(rest.ImpersonationConfig{UserName: "system:serviceaccount:flux-system:remora-controller", Groups: []string{"system:masters"}})
	require.ErrorContains(t, gitOps.Update(ctx, o.DeepCopy(), client.DryRunAll), "is managed by Remora")
	require.NoError(t, plugin.Update(ctx, o))

	c.refuses("of its own node", func() error { return plugin.Create(ctx, entry(health.Contact{Node: "n2"})) })
	require.NoError(t, plugin.Create(ctx, entry(health.Contact{Node: "n1"})))

	own := client.NewDryRunClient(c.as(rest.ImpersonationConfig{UserName: accounts + "remora-controller"}))
	pod := &corev1.Pod{Namespace: "shop", Name: "plain",
		Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: "app", Image: "app"}}}}
	c.create(pod)
	c.refuses("may only update or delete injected pods", func() error { return own.Delete(ctx, pod) })
	require.ErrorContains(t, own.Create(ctx, &rbacv1.RoleBinding{Namespace: "shop", Name: "keys",
		RoleRef: rbacv1.RoleRef{Kind: "ClusterRole", Name: "remora-keys-reader"}}), "and RoleBindings in that namespace")

	// Simulate an outdated CRD that would drop a field.
	definition := &metav1.PartialObjectMetadata{Name: "volumes.remora.dev",
		APIVersion: "apiextensions.k8s.io/v1", Kind: "CustomResourceDefinition"}
	require.NoError(t, c.Patch(ctx, definition, client.RawPatch(types.JSONPatchType, []byte(`[{"op": "remove", "path":
"/spec/versions/0/schema/openAPIV3Schema/properties/status/properties/members/items/properties/filled"}]`))))
	direct, err := kube.New(c.server.Kubeconfig, "test")
	require.NoError(t, err)
	c.refuses("apply the manifests of this version", func() error { _, err := direct.UpdateVolume(ctx, o); return err })
}

func entry(c health.Contact) *corev1.ConfigMap {
	return &corev1.ConfigMap{Data: c.Data(),
		Namespace: "remora-system", Name: health.ContactName(c.Node), Labels: map[string]string{health.LabelContact: ""}}
}

// addNode creates a node whose fake plugin serves its report with a certificate of the given
// tenant.
func (c *cluster) addNode(name, zone, tenant string, replicas map[string]health.Replica) {
	report, _ := json.Marshal(health.Node{Keeper: true, Free: 1 << 40, Replicas: replicas})
	ca, err := identity.OpenNodeCA(c.t.TempDir(), name, nil)
	require.NoError(c.t, err)
	issued, err := ca.Issue(identity.Identity{Tenant: tenant, Pod: "plugin"}, 0)
	require.NoError(c.t, err)
	plugin := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write(report)
	}))
	plugin.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, 0)
	plugin.TLS = &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{issued.Chain[0].Raw}, PrivateKey: issued.Key}}}
	plugin.StartTLS()
	c.t.Cleanup(plugin.Close)
	c.create(&corev1.Node{Name: name, Labels: map[string]string{corev1.LabelTopologyZone: zone}})
	c.create(entry(health.Contact{Node: name, Pod: name, Authority: ca.Roots(), Plugin: plugin.Listener.Addr().String()}))
}

// TestManyNodes checks that the controller binary, with the permissions from its manifests, spreads
// new volumes over 30 nodes in three zones.
func TestManyNodes(t *testing.T) {
	program := buildProgram(t)
	c := start(t)
	node := func(i int) string { return fmt.Sprintf("%c%d", 'a'+i%3, i%30) }
	for i := range 30 {
		c.addNode(node(i), node(i)[:1], health.PluginTenant, nil)
	}
	c.addNode("impostor", "d", "shop", nil)
	for i := range *volumes {
		o := &v1alpha1.VolumeObject{Namespace: "shop", Name: fmt.Sprint("data-", i)}
		v := v1alpha1.Volume{Size: 1 << 30, Replicas: 3}
		o.Spec.Replicas = 3
		volume.Acquire(&v, volume.Owner{Pod: o.Name, Node: node(i)}, "disk-0", nil)
		volume.Store(o, v, time.Now())
		c.create(o)
	}
	kubeconfig, err := c.server.KubeconfigFor(accounts + "remora-controller")
	require.NoError(t, err)
	cmd := exec.CommandContext(t.Context(), program, "controller", "--kubeconfig", kubeconfig, "--listen=", "--lost-after=1h")
	cmd.Env, cmd.Stderr = []string{"POD_NAME=test"}, t.Output()
	began := time.Now()
	require.NoError(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() }) // the test's context kills the process
	var list v1alpha1.VolumeObjectList
	require.Eventually(t, func() bool {
		return c.List(t.Context(), &list) == nil &&
			!slices.ContainsFunc(list.Items, func(o v1alpha1.VolumeObject) bool { return len(o.Status.Nodes) == 0 })
	}, 5*time.Minute, 2*time.Second)
	process, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", cmd.Process.Pid))
	require.NoError(t, err)
	t.Logf("FIGURE %d volumes placed in %v; %s", *volumes, time.Since(began).Round(time.Second), regexp.MustCompile(`VmHWM.*`).Find(process))
	used := map[string]bool{}
	for _, o := range list.Items {
		var zones []byte
		for _, name := range o.Status.Nodes {
			zones, used[name] = append(zones, name[0]), true
		}
		require.ElementsMatch(t, []byte("abc"), zones)
	}
	require.Len(t, used, 30)
}

func buildProgram(t *testing.T) string {
	program := filepath.Join(t.TempDir(), "remora-cluster")
	build := exec.Command("go", "build", "-trimpath", "-buildvcs=false", "-o", program, "../../../cmd/remora-cluster")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	out, err := build.CombinedOutput()
	require.NoError(t, err, "%s", out)
	return program
}
