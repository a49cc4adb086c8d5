//go:build kube

package kube

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/tools/clientcmd"
)

// TestMigrateTree moves a tree with owners, ACLs, extended attributes, hard links and holes from a local
// volume to Remora and to another local volume, and rolls that back. The command is killed after each of
// its writes. The last target is ext4 on a block volume.
func TestMigrateTree(t *testing.T) {
	parallel(t)
	s := newMigrationSpace(t)
	first := s.localVolume("first", s.someNode(), "ReadWriteOnce")
	s.apply(claim("files", s.name, "1Gi"))
	want := s.asRoot("files", "tools tree /data -create")
	require.Contains(t, want, "sparse=true")
	untouched := s.fingerprint(first)

	require.NoError(t, s.migrateInterrupted("files", "remora", nothing))
	volume := s.requireOnly("files", "remora Delete")
	require.Equal(t, "remora", *s.claim("files").Spec.StorageClassName)
	require.Equal(t, want, s.asRoot("files", "tools tree /data"))
	require.Len(t, s.object(volume).Status.Members, 3)

	second := s.localVolume("second", otherThan(first.node)[0], "ReadWriteOnce")
	require.NoError(t, s.migrateInterrupted("files", s.name, nothing))
	require.Equal(t, second.name, s.requireOnly("files", s.name+" Retain"))
	require.Equal(t, want, s.asRoot("files", "tools tree /data; echo later >/data/later"))

	_, err := s.interrupted(nothing, "files", "--rollback", volume)
	require.NoError(t, err)
	require.Equal(t, volume, s.requireOnly("files", "remora Delete"))
	require.Equal(t, want, s.asRoot("files", "tools tree /data"))
	require.Contains(t, s.onVolume(second, "cat $dir/later"), "later")

	t.Log(s.mustRemora("migrate", "files", "--rollback", first.name))
	require.Equal(t, first.name, s.requireOnly("files", s.name+" Retain"))
	require.Equal(t, untouched, s.fingerprint(first))
	s.kubectl("patch", "pv", volume, "-p", deleteWhenReleased)
	s.gone("pv", volume)
	s.gone("volumes.remora.dev", volume)

	_, err = s.migrate("files", s.storageClass("ext4", "volumeBindingMode: WaitForFirstConsumer, parameters: {mode: block}"))
	require.NoError(t, err)
	require.Equal(t, want, s.asRoot("files", "test -d /data/lost+found; tools tree /data"))
}

// TestMigratePostgres moves the claim of a StatefulSet to Remora and back, with a kill after each write.
// The StatefulSet is scaled up during the copy, and again while the claim does not exist.
func TestMigratePostgres(t *testing.T) {
	parallel(t)
	s := newMigrationSpace(t)
	const name, sum = "data-db-0", "select count(*), md5(string_agg(n::text || v, '' order by n)) from t"
	first := s.localVolume("first", s.someNode(), "ReadWriteOnce")
	s.apply(claimedStatefulSet("db", s.name, "1Gi", postgresServer()))
	query := func(sql string) string {
		p := s.ready("db-0")
		s.until("PostgreSQL", func() bool { return s.commits(p) })
		return s.postgres(p, "psql", "-Atc", sql)
	}
	start := func() { s.kubectl("scale", "statefulset", "db", "--replicas=1") }
	stop := func() {
		s.kubectl("scale", "statefulset", "db", "--replicas=0")
		s.gone("pod", "db-0")
	}
	query("create table t as select n, md5(n::text) v from generate_series(1, 50000) n")
	want := query(sum)
	_, err := s.migrate(name, "remora")
	require.ErrorContains(t, err, "scale statefulset db --replicas=0")
	stop()
	untouched := s.fingerprint(first)
	empty := s.localVolume("empty", otherThan(first.node)[0], "ReadWriteOnce") // a recreated claim must not get it

	pods := 0
	err = s.migrateInterrupted(name, "remora", func(write string) {
		if write == "POST pods" {
			if pods++; pods == 1 {
				start()
				s.interruptCopy()
			}
		}
	})
	require.ErrorContains(t, err, "in use by pod db-0 (Pending)")
	require.Equal(t, 3, pods, "two copies and a comparison")
	require.Equal(t, corev1.ClaimLost, s.claim(name).Status.Phase)
	stop()
	require.NoError(t, s.migrateInterrupted(name, "remora", func(write string) {
		if write == "DELETE "+name {
			s.gone("pvc", name)
			start()
			s.until("the recreated claim and its pod", func() bool { return s.pod("db-0") != nil })
		}
	}))
	s.requireOnly(name, "remora Delete")
	require.Equal(t, s.name, *s.claim(name).Spec.StorageClassName, "the StatefulSet has created the claim")
	if len(s.pod("db-0").Spec.InitContainers) == 0 { // it was created before its claim was bound
		s.kubectl("delete", "pod", "db-0")
	}
	require.Equal(t, want, query(sum))
	query("insert into t values (0, 'written on Remora')")
	want = query(sum)
	stop()

	require.NoError(t, s.migrateInterrupted(name, s.name, nothing))
	require.Equal(t, empty.name, s.requireOnly(name, s.name+" Retain"))
	start()
	require.Equal(t, want, query(sum))
	require.Equal(t, untouched, s.fingerprint(first))
}

// interruptCopy deletes the pod of a migration once it has copied some files.
func (s *space) interruptCopy() {
	name, progress := s.migrationPod().Name, ""
	s.until("the copy to begin", func() bool {
		progress, _ = s.tryLogs(name, "transfer")
		return regexp.MustCompile(`[1-9]\d* of \d+ files`).MatchString(progress)
	})
	s.kubectl("delete", "pod", name)
	s.t.Log("deleted the pod after", tail(progress, 1))
}

// TestMigrateDevice moves a raw device to another class.
func TestMigrateDevice(t *testing.T) {
	parallel(t)
	s := newMigrationSpace(t)
	s.apply(raw(claim("disk", "remora", "64Mi")))
	s.attach("before", "disk", "")
	want := s.fillDevice("before", "conv=fsync")
	s.kubectl("delete", "pod", "before")
	class := s.storageClass("other", "volumeBindingMode: Immediate")
	out, err := s.migrate("disk", class, "--size", "128Mi", "--node", s.someNode())
	require.NoError(t, err)
	t.Log(out)
	s.requireOnly("disk", class+" Delete")
	s.attach("after", "disk", "")
	require.Equal(t, want, s.deviceSum("after"))
	require.Equal(t, 128<<20, s.deviceSize("after"))
}

// TestMigrateRefusals tries each kind of bad input on a ReadWriteMany claim, and then migrates it.
func TestMigrateRefusals(t *testing.T) {
	parallel(t)
	s := newMigrationSpace(t)
	source := s.localVolume("source", s.someNode(), "ReadWriteMany")
	s.apply(strings.Replace(claim("files", s.name, "1Mi"), "ReadWriteOnce", "ReadWriteMany", 1))
	want := s.asRoot("files", "tools tree /data -create")
	uid, untouched := s.claim("files").UID, s.fingerprint(source)
	refused := func(why, class string, more ...string) {
		t.Helper()
		_, err := s.migrate("files", class, more...)
		require.ErrorContains(t, err, why)
		t.Log(err)
		require.Equal(t, source.name, s.requireOnly("files", s.name+" Retain"))
		require.Equal(t, uid, s.claim("files").UID)
	}
	refused("use --to remora-shared", "remora")
	refused("--size 1Ki is too small", "remora-shared", "--size", "1Ki")
	refused("use an administrator's kubeconfig", "remora-shared", "--kubeconfig", s.kubeconfigOf("nobody"))
	s.kubectl("label", "--overwrite", "namespace", s.name, "pod-security.kubernetes.io/enforce=restricted", "remora.dev/injection-")
	refused("has not opted in", "remora-shared")
	s.kubectl("label", "namespace", s.name, "remora.dev/injection=enabled")
	refused("enforce=baseline", "remora-shared")
	s.kubectl("label", "--overwrite", "namespace", s.name, "pod-security.kubernetes.io/enforce=baseline")
	refused("the target is too small", "remora-shared", "--size", "1Mi")

	_, err := s.migrate("files", "remora-shared", "--node", otherThan(source.node)[0], "--timeout", "20s")
	require.ErrorContains(t, err, "--cancel")
	t.Log(err)
	out, _ := s.remora("doctor") // other tests can cause findings
	require.Contains(t, out, "claim "+s.name+"/files: its migration to class remora-shared is in phase Copying")
	s.apply(barePod("unscheduled", "", usesClaim("files")+" nodeName: "+source.node+",", idleContainer()))
	s.awaitEvent("unscheduled", "FailedMount", "files")
	require.Equal(t, corev1.PodPending, s.pod("unscheduled").Status.Phase, "a pod that bypasses the scheduler is fenced too")
	s.kubectl("delete", "pod", "unscheduled")
	s.mustRemora("migrate", "files", "--cancel")
	require.Equal(t, uid, s.claim("files").UID)

	out, err = s.migrate("files", "remora-shared")
	require.NoError(t, err)
	t.Log(out)
	s.requireOnly("files", "remora-shared Delete")
	require.Equal(t, want, s.asRoot("files", "tools tree /data"))
	require.Equal(t, untouched, s.fingerprint(source))
}

// kubeconfigOf returns the path of a kubeconfig file that impersonates a user.
func (s *space) kubeconfigOf(user string) string {
	config, err := clientcmd.LoadFromFile(s.k.config)
	require.NoError(s.t, err)
	require.NoError(s.t, clientcmd.ResolveLocalPaths(config))
	for _, auth := range config.AuthInfos {
		auth.Impersonate = user
	}
	text, err := clientcmd.Write(*config)
	require.NoError(s.t, err)
	path := filepath.Join(s.t.TempDir(), "kubeconfig")
	require.NoError(s.t, os.WriteFile(path, text, 0o600))
	return path
}
