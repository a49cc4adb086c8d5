//go:build kube

package kube

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// run runs the remora binary on a namespace's objects in the bucket.
func (b *backup) run(t *testing.T, namespace string, args ...string) {
	t.Helper()
	require.NoError(t, b.try(t, namespace, args...))
}

func (b *backup) try(t *testing.T, namespace string, args ...string) error {
	args = append(args, "--bucket", b.url+"/tenant/"+namespace)
	cmd := exec.CommandContext(t.Context(), filepath.Join(here.root, "bin", "remora"), args...)
	cmd.Env = []string{"AWS_ACCESS_KEY_ID=" + b.access, "AWS_SECRET_ACCESS_KEY=" + b.secret}
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}

// loseAndRepairCatalog deletes the catalog of a claim's volume, and rebuilds it without a hold.
func (s *space) loseAndRepairCatalog(b *backup, claim string) {
	t, dir := s.t, s.t.TempDir()
	id := s.object(s.bound(claim)).ID()
	b.run(t, s.name, "key", "recover", b.keyFile, "--dir", dir)
	keys, err := filepath.Glob(filepath.Join(dir, "keys", s.name, "*@"+id+".key"))
	require.NoError(t, err)
	require.Len(t, keys, 1)
	catalog := filepath.Join("volumes", "tenant", s.name, "v", id, "catalogue")
	require.NoError(t, os.Remove(filepath.Join(b.dir, "objects", catalog)))
	require.NoError(t, os.RemoveAll(filepath.Join(b.dir, "attributes", catalog))) // the server's record of the object
	b.run(t, s.name, "bucket", "repair", s.name+"."+s.bound(claim), "--key", keys[0], "--hold", "0")
}

// TestCloneSurvivesACatalogRepair loses all pins on a snapshot while one claim is downloading it and
// another has never been mounted, and then deletes the VolumeSnapshot.
func TestCloneSurvivesACatalogRepair(t *testing.T) {
	parallel(t)
	b, s, _ := newSnapshotSpace(t)
	class := s.immediate("now", "")
	s.apply(claim("source", class, "1Gi"))
	s.mount("source")
	sum := s.writeRandom("source", "/data/file", 64)
	s.volumeSnapshot("monday", "source")
	for _, name := range []string{"stopped", "unmounted"} {
		s.apply(fromSnapshot(claim(name, class, "1Gi"), "monday"))
		s.bound(name)
	}
	b.packDelay.Store(int64(3 * time.Second))
	s.mount("stopped")
	s.kubectl("delete", "pod", "stopped")
	require.False(t, s.object(s.bound("stopped")).Status.Independent, "the download has ended too early for this test")

	s.loseAndRepairCatalog(b, "source")
	s.kubectl("delete", "volumesnapshot", "monday", "--timeout=2m")
	s.awaitEvent("unmounted", "PinRestored", "had lost the pin")
	_, err := s.try("delete", "volumeclass", s.object(s.bound("source")).Spec.Class)
	require.ErrorContains(t, err, "cannot be deleted")

	b.packDelay.Store(0)
	for _, name := range []string{"stopped", "unmounted"} {
		s.mount(name)
		require.Equal(t, sum, s.readDirect(name, "/data/file"), name)
		s.until("claim "+name+" to release its source", func() bool {
			status := s.object(s.bound(name)).Status
			return status.Independent && status.Source == v1alpha1.SourceStatus{}
		})
	}
	s.until("the snapshot to leave the bucket", func() bool { return len(b.packs(t)) == 0 })
}
