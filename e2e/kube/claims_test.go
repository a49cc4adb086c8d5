//go:build kube

package kube

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v3"
	corev1 "k8s.io/api/core/v1"
)

const claimTemplates = `, volumeClaimTemplates: [{metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], storageClassName: "", resources: {requests: {storage: 1Gi}}}}]`

// migratingStatefulSet returns a StatefulSet that runs a writer on the given volume. The argument
// claims is claimTemplates or empty, and before holds the init containers.
func migratingStatefulSet(name string, replicas int, annotations, volume, claims, before string) string {
	return fmt.Sprintf(`{apiVersion: apps/v1, kind: StatefulSet, metadata: {name: %[1]s}, spec: {serviceName: %[1]s, replicas: %[2]d, selector: {matchLabels: {app: %[1]s}},
template: {metadata: {labels: {app: %[1]s}, annotations: {%[3]s}}, spec: {terminationGracePeriodSeconds: 5, %[4]s, initContainers: [%[5]s], containers: [%[6]s]}}%[7]s}}`,
		name, replicas, annotations, podSecurity, before, writerContainer(volume), claims)
}

// TestClaims migrates a StatefulSet from PersistentVolumeClaims to Remora as described in
// docs/use/migrating.md. Its writer must find all synced records, also after the claim templates
// are removed. The test then replaces unbindable claims with Remora volumes, in a second
// StatefulSet and in a bare pod. The bare pod's volume must get the size of its claim.
func TestClaims(t *testing.T) {
	parallel(t)
	s := newSpace(t)
	s.persistentVolume("data-db-0")
	s.apply(migratingStatefulSet("db", 1, "", "data", claimTemplates, ""))
	s.ready("db-0")
	s.until("records", func() bool { return s.resumed("db-0") == 0 })
	s.kubectl("delete", "pod", "db-0") // the second writer reports the first writer's records
	s.until("records in the claim", func() bool { return s.resumed("db-0") > 0 })
	had := s.resumed("db-0")

	if !*offline {
		require.ErrorContains(t,
			s.tryApply(migratingStatefulSet("db", 1, "remora.dev/volumes: data, data.remora.dev/replaces: claim", "data", claimTemplates, "")), "--cascade=orphan")
	}
	const store = "remora.dev/volumes: store, store.remora.dev/size: 1Gi"
	migration := fmt.Sprintf(`{name: take-along, image: %s, command: [sh, -c, %q], %s, volumeMounts: [{name: data, mountPath: /old, readOnly: true}, {name: store, mountPath: /new}]}`,
		toolsImage, s.migration(), restricted)
	s.apply(migratingStatefulSet("db", 1, store, "store", claimTemplates, migration))
	s.until("the migrated pod", func() bool { p := s.pod("db-0"); return p != nil && p.Annotations["remora.dev/volumes"] == "store" })
	s.ready("db-0")
	s.until("the writer to start", func() bool { return s.resumed("db-0") >= 0 })
	moved := s.resumed("db-0")
	require.GreaterOrEqual(t, moved, had, "the writer did not find the claim's records")

	// Repeat the migration. The claim still holds the original data.
	s.kubectl("delete", "volumes.remora.dev", "store-db-0", "--wait=false")
	s.kubectl("delete", "pod", "db-0")
	s.ready("db-0")
	s.until("the writer to start", func() bool { return s.resumed("db-0") >= 0 })
	require.Equal(t, moved, s.resumed("db-0"), "a second migration must copy the same records")
	had = moved

	s.kubectl("delete", "statefulset", "db", "--cascade=orphan")
	s.apply(migratingStatefulSet("db", 1, store, "store", "", ""))
	s.until("the pod without a claim", func() bool {
		p := s.pod("db-0")
		return p != nil && !slices.ContainsFunc(p.Spec.InitContainers, func(c corev1.Container) bool { return c.Name == "take-along" })
	})
	s.ready("db-0")
	s.until("the writer to start", func() bool { return s.resumed("db-0") >= 0 })
	require.GreaterOrEqual(t, s.resumed("db-0"), had)
	s.kubectl("get", "pvc", "data-db-0")

	fresh := migratingStatefulSet("fresh", 2, "remora.dev/volumes: data, data.remora.dev/replaces: claim", "data", claimTemplates, "")
	s.apply(fresh)
	s.ready("fresh-1") // the StatefulSet controller creates fresh-1 only after accepting fresh-0
	s.apply(fresh)
	require.Equal(t, "1Gi", s.pod("fresh-1").Annotations["data.remora.dev/size"])
	_, err := s.try("get", "pvc", "data-fresh-0")
	require.ErrorContains(t, err, "not found")

	if *offline {
		return // `remora inject` cannot look up the cluster's claims
	}
	s.apply(`{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: pages}, spec: {accessModes: [ReadWriteOnce], storageClassName: "", resources: {requests: {storage: 2Gi}}}}`)
	s.apply(barePod("wiki", "annotations: {remora.dev/volumes: data, data.remora.dev/replaces: claim}", "volumes: [{name: data, persistentVolumeClaim: {claimName: pages}}],", writerContainer("data")))
	require.Equal(t, "2Gi", s.ready("wiki").Annotations["data.remora.dev/size"], "the claim's size")
}

// persistentVolume creates a hostPath PersistentVolume for the named claim, because the cluster may
// have no StorageClass.
func (s *space) persistentVolume(claim string) {
	s.t.Helper()
	agents, err := s.k.nodeAgents(s.t.Context())
	require.NoError(s.t, err)
	var node string
	for node = range agents {
		break
	}
	path := "/run/" + s.name
	_, err = s.k.execOnNode(s.t.Context(), node, "mkdir -p /proc/1/root"+path+"; chmod 777 /proc/1/root"+path)
	require.NoError(s.t, err)
	s.apply(fmt.Sprintf(`{apiVersion: v1, kind: PersistentVolume, metadata: {name: %s}, spec: {capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce], storageClassName: "",
claimRef: {namespace: %s, name: %s}, hostPath: {path: %s}, nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [%s]}]}]}}}}`,
		s.name, s.name, claim, path, node))
	s.t.Cleanup(func() {
		ctx := context.WithoutCancel(s.t.Context())
		_, _ = s.k.run(ctx, "", "delete", "persistentvolume", s.name, "--wait=false")
		_, _ = s.k.execOnNode(ctx, node, "rm -rf /proc/1/root"+path)
	})
}

// migration returns the script of the init container in examples/claims.yaml, which copies a
// claim's data.
func (s *space) migration() string {
	data, err := os.ReadFile(filepath.Join(s.k.root, "examples", "claims.yaml"))
	require.NoError(s.t, err)
	var set struct {
		Spec struct {
			Template struct {
				Spec struct {
					InitContainers []struct{ Command []string } `yaml:"initContainers"`
				}
			}
		}
	}
	require.NoError(s.t, yaml.Unmarshal(data, &set))
	return set.Spec.Template.Spec.InitContainers[0].Command[2]
}
