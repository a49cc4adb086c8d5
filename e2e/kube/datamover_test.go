//go:build kube

package kube

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/hack/image"
)

const veleroImage = "remora.test/velero:1"

// restoreHelper stands in for the init container that waits until Velero has filled a pod's volumes.
const restoreHelper = `#!/bin/sh
for dir in /restores/*; do until [ -e "$dir/.velero/$1" ]; do sleep 1; done; done
`

// startDataMover runs Velero with its node agents. Backups are stored in dir, and their data in repository.
func (s *space) startDataMover(dir string, repository *backup) *veleroServer {
	t, v := s.t, s.installVelero()
	files, err := busyboxFiles(t.Context())
	require.NoError(t, err)
	helper := filepath.Join(t.TempDir(), "helper")
	require.NoError(t, os.WriteFile(helper, []byte(restoreHelper), 0o600))
	s.loadImages(localImage(veleroImage, "", append(files, image.File{Path: "/velero", Mode: 0o755, From: v.program},
		image.File{Path: "/velero-restore-helper", Mode: 0o755, From: helper})...))

	var all struct{ Items []json.RawMessage }
	require.NoError(t, json.Unmarshal([]byte(v.run("install", "--dry-run", "-o=json", "--image="+veleroImage, "--use-node-agent",
		"--no-secret", "--no-default-backup-location", "--use-volume-snapshots=false", "--features=EnableCSI")), &all))
	for _, item := range all.Items {
		var o struct {
			Kind     string
			Metadata struct{ Name string }
		}
		require.NoError(t, json.Unmarshal(item, &o))
		switch o.Kind {
		case "ClusterRoleBinding":
			v.deleteAfterTest(o.Kind, o.Metadata.Name)
			v.apply(string(item))
		case "ServiceAccount":
			v.apply(string(item))
		case "DaemonSet":
			patched, err := v.k.run(t.Context(), string(item), append([]string{"set", "env", "--local", "-o=json", "-f", "-"}, noMetadataServers...)...)
			require.NoError(t, err)
			v.apply(patched)
		}
	}
	v.kubectl("label", "namespace", v.name, "remora.dev/injection=enabled", "pod-security.kubernetes.io/enforce=privileged")
	v.kubectl("create", "secret", "generic", "repository", fmt.Sprintf("--from-literal=keys=[default]\naws_access_key_id=%s\n"+
		"aws_secret_access_key=%s\n", repository.access, repository.secret))
	v.run("backup-location", "create", "default", "--default", "--provider=remora.dev/files", "--bucket=volumes", "--credential=repository=keys",
		"--backup-sync-period=5s", "--config=region=us-east-1,dir="+dir+",s3Url="+strings.TrimSuffix(repository.url, "/volumes"))
	v.serve("--features=EnableCSI", "--item-operation-sync-frequency=2s")
	v.kubectl("rollout", "status", "daemonset/node-agent", "--timeout=3m")
	return v
}

// complete runs a backup or a restore, which must succeed.
func (v *veleroServer) complete(args ...string) {
	v.t.Helper()
	if out := v.run(append(args, "--wait")...); !strings.Contains(out, "status: Completed") {
		require.FailNow(v.t, out, v.kubectl("get", "-o=yaml", "datauploads,datadownloads,podvolumebackups,podvolumerestores"))
	}
}

// changeStorageClass makes restores replace one StorageClass with another.
func (v *veleroServer) changeStorageClass(from, to string) {
	v.apply(fmt.Sprintf(`{apiVersion: v1, kind: ConfigMap, metadata: {name: classes, labels: {velero.io/plugin-config: "",
velero.io/change-storage-class: RestoreItemAction}}, data: {%s: %s}}`, from, to))
}

// TestVeleroDataMover moves the data of two claims to Velero's repository, and restores it in a new cluster
// that has neither the first cluster's keys nor its bucket, and another StorageClass.
func TestVeleroDataMover(t *testing.T) {
	if *installed || *offline {
		t.Skip("replaces the cluster")
	}
	repository, dir, sums := newBackup(t), t.TempDir(), map[string]string{}
	var namespace, oldClass string
	require.True(t, t.Run("backup", func(t *testing.T) {
		b, s, class := newSnapshotSpace(t)
		namespace, oldClass = s.name, class
		v := s.startDataMover(dir, repository)
		s.annotateNamespace(v1alpha1.AnnotationCloneTo, v.name)
		s.apply(claimedStatefulSet("db", class, "1Gi", idleContainer()))
		s.apply(claim("unused", class, "1Gi"))
		for _, p := range []*corev1.Pod{s.mount("unused"), s.ready("db-0")} {
			s.writeRandom(p.Name, "/data/file", 24)
			sums[p.Name] = s.inPod(p.Name, "mkdir /data/dir; ln -s ../file /data/dir/link; sync; "+fingerprint)
		}
		s.kubectl("delete", "pod", "unused")
		v.complete("backup", "create", "b", "--include-namespaces", s.name, "--snapshot-move-data")
		s.until("the temporary snapshots to leave the bucket", func() bool { return len(b.packs(t)) == 0 })
	}))
	(&space{t: t, k: here, name: "e2e-new-cluster"}).replaceCluster()
	_, outer, class := newSnapshotSpace(t)
	s := &space{t: t, k: here, name: namespace}
	t.Cleanup(s.deleteNamespace)
	s.deleteAfterTest("namespace", "e2e-new-cluster")
	s.deleteAfterTest("namespace", namespace+"-server") // Velero recreates it, empty
	v := outer.startDataMover(dir, repository)
	v.changeStorageClass(oldClass, class)
	v.until("the backup", func() bool { return strings.Contains(v.run("backup", "get"), "Completed") })
	s.createNamespace()
	v.run("restore", "create", "r", "--from-backup", "b")
	// A node agent does nothing else while a claim with WaitForFirstConsumer waits for its pod.
	s.until("a pod for the unused claim", func() bool {
		_, err := s.try("get", "pvc/unused")
		return err == nil && s.tryApply(barePod("unused", "", usesClaim("unused"), idleContainer())) == nil
	})
	s.awaitEvent("data-db-0", "VolumeRefused", v1alpha1.AnnotationHandOverTo)
	require.Equal(t, corev1.PodPending, s.pod("db-0").Status.Phase)

	v.annotateNamespace(v1alpha1.AnnotationHandOverTo, "*")
	s.ready("db-0")
	s.ready("unused")
	v.until("the restore", func() bool { return strings.Contains(v.run("restore", "get"), "Completed") })
	for pod, sum := range sums {
		require.Equal(t, sum, s.inPod(pod, fingerprint), pod)
	}
	v.until("the temporary volumes to be deleted", func() bool { return v.kubectl("get", "volumes.remora.dev", "-o=name") == "" })

	// An imported claim behaves like any other.
	s.requireSameReplicas(s.bound("data-db-0"))
	s.expand("data-db-0", "2Gi")
	s.volumeSnapshot("imported", "data-db-0")
	s.mustRemora("snapshot", "revert", "data-db-0@imported", "--restart")
	pv := s.bound("unused")
	s.kubectl("delete", "pod/unused", "pvc/unused")
	s.gone("persistentvolume", pv)
	s.gone("volumes.remora.dev", pv)
}

// TestVeleroMigration moves a local PersistentVolume into Remora with Velero's file system backup.
func TestVeleroMigration(t *testing.T) {
	_, s, class := newSnapshotSpace(t)
	v := s.startDataMover(t.TempDir(), newBackup(t))
	node, old := allNodes[0], s.name+"-old"
	s.nodeShell(node, "mkdir -m 777 /run/"+old)
	s.apply(fmt.Sprintf(`{apiVersion: v1, kind: PersistentVolume, metadata: {name: %[1]s}, spec: {capacity: {storage: 1Gi},
accessModes: [ReadWriteOnce], storageClassName: %[1]s, persistentVolumeReclaimPolicy: Delete, local: {path: /run/%[1]s}, nodeAffinity: {required: {
nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [%s]}]}]}}}}`, old, node))
	s.deleteAfterTest("persistentvolume", old)
	s.apply(claimedStatefulSet("db", old, "1Gi", idleContainer()))
	s.ready("db-0")
	s.writeRandom("db-0", "/data/file", 8)
	sum := s.inPod("db-0", fingerprint)
	v.complete("backup", "create", "b", "--include-namespaces", s.name, "--default-volumes-to-fs-backup", "--snapshot-volumes=false")

	to := s.neighbor("new")
	to.kubectl("label", "namespace", to.name, "--overwrite", "pod-security.kubernetes.io/enforce=baseline")
	v.changeStorageClass(old, class)
	v.complete("restore", "create", "r", "--from-backup", "b", "--namespace-mappings", s.name+":"+to.name)
	to.ready("db-0")
	require.Equal(t, sum, to.inPod("db-0", fingerprint))
	to.requireSameReplicas(to.bound("data-db-0"))
	s.nodeShell(node, "rm -r /run/"+old)
}
