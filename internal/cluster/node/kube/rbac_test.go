package kube_test

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/yaml"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/node/kube"
	"github.com/remora-storage/remora/webhook/spec"
)

// permission returns the RBAC permission that a request needs, or "" for API discovery, which needs
// none.
func permission(method, path string) string {
	if path == "/configz" { // a request to the kubelet
		return "get nodes/configz"
	}
	parts := strings.Split(strings.Trim(path, "/"), "/")
	group := ""
	if parts[0] == "apis" {
		group, parts = "."+parts[1], parts[1:]
	}
	if parts = parts[2:]; len(parts) == 0 {
		return ""
	}
	if parts[0] == "namespaces" && len(parts) > 2 {
		parts = parts[2:]
	}
	verb := map[string]string{http.MethodGet: "get", http.MethodPost: "create", http.MethodPut: "update"}[method]
	switch {
	case verb == "get" && len(parts) == 1:
		verb = "list"
	case len(parts) == 3: // a subresource, which the roles grant for all kinds
		return verb + " */" + parts[2] + ".*"
	}
	return verb + " " + parts[0] + group
}

// response fakes an API server in which every object exists. An object's controller is a
// Deployment, except for the ReplicaSet rollout-1.
func response(path string) any {
	yes, last := true, path[strings.LastIndex(path, "/")+1:]
	if strings.Count(path, "/") < 4 {
		return metav1.APIResourceList{APIResources: []metav1.APIResource{{Name: "rollouts", Kind: "Rollout"}, {Name: "rollouts/scale", Kind: "Scale"}}}
	}
	if last == "tokenreviews" {
		return map[string]any{"status": map[string]bool{"authenticated": true}}
	}
	up := metav1.OwnerReference{APIVersion: "apps/v1", Kind: "Deployment", Name: "web", Controller: &yes}
	if last == "rollout-1" {
		up = metav1.OwnerReference{APIVersion: "argoproj.io/v1alpha1", Kind: "Rollout", Name: "rollout", Controller: &yes}
	}
	return map[string]any{"metadata": metav1.ObjectMeta{OwnerReferences: []metav1.OwnerReference{up}}}
}

// resolveOwners looks up the volume slot for a pod of every kind of controller.
func resolveOwners(ctx context.Context, c *kube.Client) error {
	owners, yes := spec.Owners{API: c}, true
	for _, ref := range []metav1.OwnerReference{{APIVersion: "apps/v1", Kind: "ReplicaSet", Name: "web-5d8f"}, {APIVersion: "apps/v1", Kind: "ReplicaSet", Name: "rollout-1"},
		{APIVersion: "v1", Kind: "ReplicationController", Name: "old"}, {APIVersion: "batch/v1", Kind: "Job", Name: "once"}, {APIVersion: "apps/v1", Kind: "StatefulSet", Name: "db"},
		{APIVersion: "apps/v1", Kind: "DaemonSet", Name: "log"}, {APIVersion: "argoproj.io/v1alpha1", Kind: "Rollout", Name: "rollout"}} {
		ref.Controller = &yes
		pod := &corev1.Pod{Namespace: "shop", GenerateName: "p-", Name: "p-x7k2p", OwnerReferences: []metav1.OwnerReference{ref}}
		slot, err := owners.Slot(ctx, pod, []string{"data"})
		if err == nil && slot.Name == "" && slot.Workload != "" {
			_, err = owners.Replicas(ctx, "shop", slot)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", ref.Kind, err)
		}
	}
	return nil
}

// granted returns the permissions of all roles with the given name in a manifest.
func granted(t *testing.T, file, name string) []string {
	text, err := os.ReadFile(filepath.Join("../../../../manifests", file))
	require.NoError(t, err)
	all := map[string]bool{}
	for documents := yaml.NewYAMLOrJSONDecoder(bytes.NewReader(text), 4096); ; {
		var role rbacv1.ClusterRole // a Role decodes into the same fields
		err := documents.Decode(&role)
		if errors.Is(err, io.EOF) {
			return slices.Sorted(maps.Keys(all))
		}
		require.NoError(t, err)
		if role.Name != name {
			continue
		}
		for _, r := range role.Rules {
			for _, group := range r.APIGroups {
				if group != "" {
					group = "." + group
				}
				for _, resource := range r.Resources {
					for _, verb := range r.Verbs {
						all[verb+" "+resource+group] = true
					}
				}
			}
		}
	}
}

// TestRBACMatchesRequests checks that the manifests give the node plugin, privileged sidecars and
// the webhook exactly the permissions that they use.
func TestRBACMatchesRequests(t *testing.T) {
	var mu sync.Mutex
	asked := map[string]bool{}
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		w.Header().Set("Content-Type", "application/json")
		if x := permission(r.Method, r.URL.Path); r.URL.Query().Has("watch") {
			asked[strings.Replace(x, "list", "watch", 1)] = true
			return
		} else if x != "" {
			asked[x] = true
		}
		if strings.HasSuffix(r.URL.Path, "/node.new") {
			w.WriteHeader(http.StatusNotFound)
		}
		_ = json.NewEncoder(w).Encode(response(r.URL.Path))
	}))
	defer server.Close()
	config := filepath.Join(t.TempDir(), "kubeconfig")
	ca := base64.StdEncoding.EncodeToString(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}))
	require.NoError(t, os.WriteFile(config, fmt.Appendf(nil, `{"apiVersion":"v1","kind":"Config","current-context":"c","contexts":[{"name":"c","context":{"cluster":"c"}}],
"clusters":[{"name":"c","cluster":{"server":%q,"certificate-authority-data":%q}}]}`, server.URL, ca), 0o600))
	c, err := kube.New(config, "test")
	require.NoError(t, err)

	// The webhook makes the same owner lookups, and the requests listed here through
	// controller-runtime.
	require.NoError(t, resolveOwners(t.Context(), c))
	webhook := append(slices.Collect(maps.Keys(asked)), "get pods", "get nodes", "get persistentvolumeclaims", "get persistentvolumes",
		"get storageclasses.storage.k8s.io", "list storageclasses.storage.k8s.io", "create events.events.k8s.io", "patch events.events.k8s.io",
		"list volumesnapshotcontents.snapshot.storage.k8s.io", "list volumegroupsnapshotcontents.groupsnapshot.storage.k8s.io",
		"list snapshots.remora.dev")
	for _, verb := range []string{"get", "list", "watch"} {
		webhook = append(webhook, verb+" volumes.remora.dev", verb+" volumeclasses.remora.dev")
	}
	slices.Sort(webhook)
	require.Equal(t, slices.Compact(webhook), granted(t, "base/rbac-webhook.yaml", "remora-webhook"))

	ctx, v := t.Context(), &v1alpha1.VolumeObject{}
	v.Namespace, v.Name = "shop", "data-db-0"
	calls := map[string]func() error{
		"ConfigMaps": func() error { _, err := c.ConfigMaps(ctx, "remora-system", "label"); return err },
		"PutConfigMap": func() error {
			return c.PutConfigMap(ctx, &corev1.ConfigMap{Namespace: "remora-system", Name: "node.new"})
		},
		"WatchConfigMaps": func() error { return c.WatchConfigMaps(ctx, "remora-system", "label", ignore[corev1.ConfigMap]()) },
		"WatchVolumes":    func() error { return c.WatchVolumes(ctx, "label", ignore[v1alpha1.VolumeObject]()) },
		"Pod":             func() error { _, err := c.Pod(ctx, "shop", "db-0"); return err },
		"Namespace":       func() error { _, err := c.Namespace(ctx, "shop"); return err },
		"Class":           func() error { _, err := c.Class(ctx, "fast"); return err },
		"Volume":          func() error { _, err := c.Volume(ctx, "shop", "data-db-0"); return err },
		"LabelledVolumes": func() error { _, err := c.LabelledVolumes(ctx, "label"); return err },
		"CreateVolume":    func() error { _, err := c.CreateVolume(ctx, v); return err },
		"UpdateVolume":    func() error { _, err := c.UpdateVolume(ctx, v); return err },
		"MayScrape":       func() error { _, err := c.MayScrape(ctx, "token"); return err },
		"Read":            func() error { return resolveOwners(ctx, c) },
		"Record":          func() error { return c.Record(ctx, "n1", kube.Event{Namespace: "shop", Pod: "db-0"}) },
		"EvictionHard":    func() error { _, err := c.EvictionHard(ctx, server.Listener.Addr().String()); return err },
	}
	for method := range reflect.TypeOf(c).Methods() {
		name := method.Name
		require.Contains(t, calls, name, "add the client's new method to this test")
		require.NoError(t, calls[name](), name)
	}
	for _, path := range []string{"/api/v1/namespaces/shop/persistentvolumeclaims/data", "/api/v1/persistentvolumes/pvc-1",
		"/api/v1/nodes/n1", "/apis/apps/v1/namespaces/shop/statefulsets/db", "/apis/apps/v1/namespaces/shop/daemonsets/log",
		"/apis/discovery.k8s.io/v1/namespaces/default/endpointslices/kubernetes"} {
		_, err := c.Read(ctx, path, &metav1.PartialObjectMetadata{})
		require.NoError(t, err)
	}
	_, err = kube.Reservations{Client: c, Namespace: "remora-system"}.Reservations(ctx, "budget.shop")
	require.NoError(t, err)
	require.Equal(t, slices.Sorted(maps.Keys(asked)), granted(t, "base/rbac-node.yaml", "remora-node"))

	// A privileged sidecar never queries the kubelet, has no peers or claims, and stores its keys on the
	// node. All users can already read VolumeClasses.
	for _, not := range []string{"get nodes/configz", "get endpointslices.discovery.k8s.io", "get volumeclasses.remora.dev",
		"get persistentvolumeclaims", "get persistentvolumes", "get statefulsets.apps", "get daemonsets.apps", "get nodes",
		"watch volumes.remora.dev", "list configmaps", "watch configmaps", "create configmaps", "update configmaps",
		"get configmaps", "create tokenreviews.authentication.k8s.io", "create subjectaccessreviews.authorization.k8s.io"} {
		require.Contains(t, asked, not)
		delete(asked, not)
	}
	require.Equal(t, slices.Sorted(maps.Keys(asked)), granted(t, "components/privileged/rbac.yaml", "remora-pod"))
}

func ignore[T any]() kube.Watcher[T] { return kube.Watcher[T]{Listed: func([]T) error { return nil }} }
