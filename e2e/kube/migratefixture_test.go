//go:build kube

package kube

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// newMigrationSpace returns a namespace that admits the pods of a migration, and has a class of static
// volumes with the same name.
func newMigrationSpace(t *testing.T) *space {
	s := newLocalSpace(t)
	s.kubectl("label", "--overwrite", "namespace", s.name, "pod-security.kubernetes.io/enforce=baseline")
	s.apply(fmt.Sprintf(`{apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: %s},
provisioner: kubernetes.io/no-provisioner, volumeBindingMode: WaitForFirstConsumer}`, s.name))
	s.deleteAfterTest("storageclass", s.name)
	t.Cleanup(func() { // retained volumes outlive the namespace
		ctx := context.WithoutCancel(t.Context())
		var all corev1.PersistentVolumeList
		require.NoError(t, s.k.objects.List(ctx, &all))
		for _, pv := range all.Items {
			if t.Failed() && *keep || pv.Spec.CSI == nil || pv.Spec.ClaimRef == nil || pv.Spec.ClaimRef.Namespace != s.name {
				continue
			}
			_, err := s.k.run(ctx, "", "patch", "pv", pv.Name, "-p", deleteWhenReleased)
			require.NoError(t, err)
		}
	})
	return s
}

const deleteWhenReleased = `{"spec":{"persistentVolumeReclaimPolicy":"Delete"}}`

// localVolume is a static PersistentVolume of the type local.
type localVolume struct{ name, node, path string }

// localVolume creates an empty directory on a node's disk, and its PersistentVolume.
func (s *space) localVolume(suffix, node, accessMode string) localVolume {
	v := localVolume{name: s.name + "-" + suffix, node: node, path: "/var/lib/kubelet/" + s.name + "-" + suffix}
	s.onVolume(v, "mkdir -p $dir")
	s.apply(fmt.Sprintf(`{apiVersion: v1, kind: PersistentVolume, metadata: {name: %s}, spec: {capacity: {storage: 1Gi},
accessModes: [%s], storageClassName: %s, local: {path: %s}, nodeAffinity: {required: {nodeSelectorTerms:
[{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [%s]}]}]}}}}`, v.name, accessMode, s.name, v.path, node))
	s.deleteAfterTest("persistentvolume", v.name)
	s.t.Cleanup(func() {
		_, _ = s.k.execOnNode(context.WithoutCancel(s.t.Context()), node, "rm -rf /proc/1/root"+v.path) // only frees space
	})
	return v
}

// onVolume runs a script on the node of a volume, whose directory is $dir.
func (s *space) onVolume(v localVolume, script string) string {
	out, err := s.k.execOnNode(s.t.Context(), v.node, "set -e; dir=/proc/1/root"+v.path+"; "+script)
	require.NoError(s.t, err)
	return out
}

// fingerprint changes with any write to a volume, including those that restore what was there.
func (s *space) fingerprint(v localVolume) string {
	return s.onVolume(v, "cd $dir; find . -exec stat -c '%i %z' {} + | sort | md5sum")
}

// asRoot runs a script in a pod that has a claim at /data, and returns its output.
func (s *space) asRoot(claim, script string) string {
	s.t.Helper()
	manifest := fmt.Sprintf(`{apiVersion: v1, kind: Pod, metadata: {name: root}, spec: {restartPolicy: Never, %s
containers: [{name: app, image: %s, command: [sh, -ec, %q], volumeMounts: [{name: data, mountPath: /data}]}]}}`,
		usesClaim(claim), toolsImage, script)
	s.apply(manifest)
	var ended *corev1.ContainerStateTerminated
	s.until("the script", func() bool {
		if p := s.pod("root"); p != nil && len(p.Status.ContainerStatuses) > 0 {
			ended = p.Status.ContainerStatuses[0].State.Terminated
		}
		return ended != nil
	})
	out := s.logs("root", "app")
	require.Zero(s.t, ended.ExitCode, out)
	s.kubectl("delete", "pod", "root")
	return out
}

func (s *space) migrate(claim, class string, more ...string) (string, error) {
	return s.remora(append([]string{"migrate", claim, "--to", class}, more...)...)
}

// interrupted runs kubectl remora migrate through a proxy that kills it after each write, before it
// gets the response. It then calls after with the request's method and object, such as "DELETE data-db-0"
// or "POST pods", and runs the command again, until that ends by itself.
func (s *space) interrupted(after func(write string), args ...string) (output string, _ error) {
	transport, err := rest.TransportFor(s.k.rest)
	require.NoError(s.t, err)
	server, err := url.Parse(s.k.rest.Host)
	require.NoError(s.t, err)
	config := filepath.Join(s.t.TempDir(), "kubeconfig")
	for runs := 1; runs < 60; runs++ {
		ctx, kill := context.WithCancelCause(s.t.Context())
		proxy := httptest.NewServer(&httputil.ReverseProxy{Transport: transport,
			Rewrite:      func(r *httputil.ProxyRequest) { r.SetURL(server) },
			ErrorHandler: func(_ http.ResponseWriter, r *http.Request, _ error) { <-r.Context().Done() },
			ModifyResponse: func(r *http.Response) error {
				q := r.Request
				if q.Method != http.MethodGet && r.StatusCode < 300 && !q.URL.Query().Has("dryRun") && !strings.HasSuffix(q.URL.Path, "reviews") {
					kill(errors.New(q.Method + " " + path.Base(q.URL.Path)))
				}
				return ctx.Err()
			}})
		require.NoError(s.t, os.WriteFile(config, fmt.Appendf(nil, `{apiVersion: v1, kind: Config, current-context: a,
contexts: [{name: a, context: {cluster: a, namespace: %s}}], clusters: [{name: a, cluster: {server: %q}}]}`, s.name, proxy.URL), 0o600))
		output, err = s.k.runProgram(ctx, filepath.Join(s.k.root, "bin", "kubectl-remora"), "",
			append([]string{"migrate", "--kubeconfig", config}, args...)...)
		proxy.Close()
		write := context.Cause(ctx)
		if kill(nil); write == nil {
			s.t.Logf("%v: ended in run %d: %s", args, runs, output)
			return output, err
		}
		s.t.Log("killed after", write)
		after(write.Error())
	}
	return output, errors.New("the migration makes no progress")
}

// migrateInterrupted migrates a claim, with a kill after each write.
func (s *space) migrateInterrupted(claim, class string, after func(write string)) error {
	_, err := s.interrupted(after, claim, "--to", class)
	return err
}

func nothing(string) {}

// migrationPod returns the pod that copies or compares, or nil.
func (s *space) migrationPod() *corev1.Pod {
	var pods corev1.PodList
	if s.k.objects.List(s.t.Context(), &pods, client.InNamespace(s.name), client.HasLabels{"remora.dev/migration"}) != nil || len(pods.Items) == 0 {
		return nil
	}
	return &pods.Items[0]
}

// requireOnly checks that a migration has left nothing but the claim, whose volume has the given class
// and reclaim policy. It returns the name of that volume.
func (s *space) requireOnly(claim, classAndPolicy string) string {
	s.t.Helper()
	require.Equal(s.t, claim+" Bound", s.kubectl("get", "pvc", "-o", "jsonpath={.items[*].metadata.name} {.items[*].status.phase}"))
	require.Nil(s.t, s.migrationPod())
	pv := s.bound(claim)
	require.Equal(s.t, classAndPolicy, s.kubectl("get", "pv", pv, "-o", "jsonpath={.spec.storageClassName} {.spec.persistentVolumeReclaimPolicy}"))
	return pv
}
