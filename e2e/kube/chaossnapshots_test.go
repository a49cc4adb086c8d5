//go:build kube

package kube

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	snapv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	"github.com/stretchr/testify/require"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/e2e/internal/ledger"
)

// This file holds the chaos test's actions that use the bucket.

const maxSnapshots = 3

// chaosSnapshot is a snapshot that was reported ready: a VolumeSnapshot if its source has a claim,
// and otherwise a Snapshot.
type chaosSnapshot struct {
	name      string
	group     string // the VolumeGroupSnapshot of a member
	source    *workload
	mebibytes int
	history   *ledger.History
}

// snapshot takes a snapshot. A fault may fail it, but a snapshot that is ready must be restorable.
func (c *chaos) snapshot(w *workload, _ *rand.Rand) {
	c.named++
	s := &chaosSnapshot{name: fmt.Sprint("s", c.named), source: w, mebibytes: w.mebibytes}
	since := w.history.Acknowledged()
	if w.claim {
		c.mustApply(volumeSnapshot(s.name, "persistentVolumeClaimName: "+w.name))
	} else {
		c.mustApply(fmt.Sprintf(`{apiVersion: remora.dev/v1alpha1, kind: Snapshot, metadata: {name: %s},
spec: {selector: {matchLabels: {app: %s}}}}`, s.name, w.name))
	}
	var status v1alpha1.SnapshotStatus
	c.await("snapshot "+s.name, func() bool {
		status = c.statusOf(s)
		c.pending(fmt.Sprint(status.Phase, " ", status.Message))
		return status.Phase == v1alpha1.SnapshotStored || status.Phase == v1alpha1.SnapshotFailed
	})
	if status.Phase == v1alpha1.SnapshotFailed {
		c.logf("snapshot %s failed: %s", s.name, status.Message)
		c.count("outcome", "failed snapshot")
		c.must("delete", either(w.claim, "volumesnapshot", "snapshots.remora.dev"), s.name, "--ignore-not-found", "--wait=false")
		return
	}
	s.history = w.history.Fork(since)
	c.snapshots = append(c.snapshots, s)
	if len(c.snapshots) > maxSnapshots {
		c.deleteSnapshot(c.snapshots[0])
	}
}

// statusOf returns the status of a Snapshot, or the equivalent for a VolumeSnapshot.
func (c *chaos) statusOf(s *chaosSnapshot) v1alpha1.SnapshotStatus {
	key := client.ObjectKey{Namespace: c.name, Name: s.name}
	if !s.source.claim {
		var o v1alpha1.Snapshot
		_ = c.k.objects.Get(c.t.Context(), key, &o) // the caller retries
		return o.Status
	}
	var o snapv1.VolumeSnapshot
	switch err := c.k.objects.Get(c.t.Context(), key, &o); {
	case err != nil || o.Status == nil:
		return v1alpha1.SnapshotStatus{}
	case o.Status.ReadyToUse != nil && *o.Status.ReadyToUse:
		return v1alpha1.SnapshotStatus{Phase: v1alpha1.SnapshotStored}
	case o.Status.Error == nil || o.Status.Error.Message == nil:
		return v1alpha1.SnapshotStatus{}
	case o.Status.CreationTime == nil: // an error before the freeze is retried
		return v1alpha1.SnapshotStatus{Message: *o.Status.Error.Message}
	}
	return v1alpha1.SnapshotStatus{Phase: v1alpha1.SnapshotFailed, Message: *o.Status.Error.Message}
}

func (c *chaos) deleteAnySnapshot(_ *workload, random *rand.Rand) {
	c.deleteSnapshot(c.snapshots[random.IntN(len(c.snapshots))])
}

// deleteSnapshot requests the deletion of a snapshot, which volumes may still be reading.
func (c *chaos) deleteSnapshot(s *chaosSnapshot) {
	c.snapshots = slices.DeleteFunc(c.snapshots, func(other *chaosSnapshot) bool {
		return other == s || s.group != "" && other.group == s.group
	})
	if s.group != "" {
		c.must("delete", "volumegroupsnapshot", s.group, "--ignore-not-found", "--wait=false")
		return
	} else if s.source.claim {
		c.must("delete", "volumesnapshot", s.name, "--ignore-not-found", "--wait=false")
		return
	}
	// The selector lets the command succeed if an earlier attempt has already deleted the object.
	c.must("annotate", "snapshots.remora.dev", "--field-selector=metadata.name="+s.name, "--overwrite", v1alpha1.AnnotationDeleteData+"=true")
}

func (c *chaos) restoreAny(_ *workload, random *rand.Rand) {
	c.slowDownloads(random)
	c.restore(c.snapshots[random.IntN(len(c.snapshots))], random.IntN(2) == 0)
}

// slowDownloads sometimes limits the bucket for a minute, so that faults and later actions meet a
// download.
func (c *chaos) slowDownloads(random *rand.Rand) {
	if random.IntN(3) == 0 {
		return
	}
	c.count("outcome", "slow download")
	c.bucket.limitRate(2 << 20)
	time.AfterFunc(time.Minute, func() { c.bucket.limitRate(0) })
}

// restore starts a new workload from a snapshot, whose source may have been deleted.
func (c *chaos) restore(s *chaosSnapshot, cold bool) {
	w := c.newWorkload(s.source.workloadKind)
	w.cold, w.mebibytes, w.from = cold && !w.standby, s.mebibytes, s.source.volume+"@"+s.name
	w.history = s.history.Fork(s.history.Acknowledged())
	c.logf("restore %s of %s as %s", s.name, s.source.name, w)
	c.deploy(w, fromSnapshot(c.claimOf(w), s.name))
	c.startClient(w)
	c.verify(w)
}

func (c *chaos) clone(source *workload, random *rand.Rand) {
	w := c.newWorkload(source.workloadKind)
	w.cold, w.mebibytes = random.IntN(2) == 0 && !w.standby, source.mebibytes
	c.logf("clone %s as %s", source.name, w)
	c.slowDownloads(random)
	since := source.history.Acknowledged()
	c.deploy(w, fromClaim(c.claimOf(w), source.name))
	w.history = source.history.Fork(since)
	c.startClient(w)
	c.verify(w)
}

func (c *chaos) hasStoredSnapshot(w *workload) bool {
	return slices.ContainsFunc(c.snapshots, func(s *chaosSnapshot) bool { return s.source == w })
}

// repairBucket deletes the catalog of a volume, and rebuilds it with a key from the bucket. The
// hold is as short as the manual allows: replicas restore their pins within two minutes.
func (c *chaos) repairBucket(w *workload, _ *rand.Rand) {
	var id, key string
	c.await("the Volume of "+w.name, func() bool { id = c.object(w.volume).ID(); return id != "" })
	dir := c.t.TempDir()
	c.retry("the key of "+w.name, func() error {
		errs := []error{errors.New("no recovery key opens it")}
		for _, file := range slices.Backward(c.recoveryKeys) {
			errs = append(errs, c.inBucket(w, "key", "recover", file, "--dir", dir))
			if found, _ := filepath.Glob(filepath.Join(dir, "keys", c.name, "*@"+id+".key")); len(found) > 0 {
				key = found[0]
				return nil
			}
		}
		return errors.Join(errs...)
	})
	catalog := filepath.Join("volumes", c.prefixOf(w.standby), "tenant", c.name, "v", id, "catalogue")
	require.NoError(c.t, os.Remove(filepath.Join(c.bucket.dir, "objects", catalog)))
	require.NoError(c.t, os.RemoveAll(filepath.Join(c.bucket.dir, "attributes", catalog))) // the server's record of the object
	c.retry("the repair of "+w.name, func() error {
		return c.inBucket(w, "bucket", "repair", c.name+"."+w.volume, "--key", key, "--hold", "3m")
	})
	if w.standby {
		c.standby(w, "promote", "--force")
	}
}

// tenantURL returns the location of the test's namespace in the bucket of a workload.
func (c *chaos) tenantURL(w *workload) string {
	return c.bucket.url + "/" + c.prefixOf(w.standby) + "/tenant/" + c.name
}

// withBucket returns a command of the remora binary that works on tenantURL.
func (c *chaos) withBucket(ctx context.Context, w *workload, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, filepath.Join(c.k.root, "bin", "remora"), append(args, "--bucket", c.tenantURL(w))...)
	cmd.Env = []string{"AWS_ACCESS_KEY_ID=" + c.bucket.access, "AWS_SECRET_ACCESS_KEY=" + c.bucket.secret, "PATH=" + os.Getenv("PATH")}
	return cmd
}

// inBucket runs the command of withBucket.
func (c *chaos) inBucket(w *workload, args ...string) error {
	cmd := c.withBucket(c.t.Context(), w, args...)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}
