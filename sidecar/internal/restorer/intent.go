package restorer

import (
	"context"
	"fmt"
	"path/filepath"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/sidecar/podsocket"
	"github.com/remora-storage/remora/tiering/snapshot"
	"github.com/remora-storage/remora/webhook/spec"
)

// recordRestore stores in the Pending Volume that its restore has begun. From then on, the volume
// does not start empty, even if the annotation is removed or the pod moves to another node.
func (v *Volume) recordRestore(ctx context.Context) error {
	if err := v.binding.Prepare(ctx); err != nil || v.binding.Object().RestoredFrom == v.spec.Bucket.From {
		return err
	}
	return v.binding.Modify(ctx, func(o *v1alpha1.Volume) {
		if o.Phase == v1alpha1.VolumePending {
			o.RestoredFrom = v.spec.Bucket.From
		}
	})
}

// checkNoRestoreBegun refuses to initialize an empty volume in place of an unfinished restore. It
// applies to volumes without a "from" annotation.
func (v *Volume) checkNoRestoreBegun(ctx context.Context, o v1alpha1.Volume) error {
	if o.Phase != v1alpha1.VolumePending || o.RestoredFrom == "" {
		return nil
	}
	discard := "stop remora dev and run `remora restore --abort --to " + o.Name + "`"
	if v.cfg.InCluster {
		discard = "delete the workload and the Volume " + o.Name + ", then create the workload again"
	}
	err := fmt.Errorf("the restore from %q is not finished, and the pod no longer has the annotation %s.%s/%s; "+
		"to resume the restore, set the annotation again; to start with an empty volume, %s",
		o.RestoredFrom, v.spec.Name, spec.Domain, spec.AttrFrom, discard)
	v.emitEvent(ctx, podsocket.Outcome{Failed: true, Message: err.Error()})
	return err
}

// removeStaged frees the space that a discarded restore to the same name has left on this node.
func (v *Volume) removeStaged() {
	cfg := v.cfg
	names, _ := cfg.FS.List(cfg.Disks) // opening the disk directory reports this error
	for _, name := range names {
		place := snapshot.Place{Disks: filepath.Join(cfg.Disks, name), Volume: v.binding.Name()}
		if _, err := cfg.FS.Stat(place.Staging()); err != nil {
			continue
		}
		if err := cfg.FS.RemoveAll(place.Staging()); err != nil {
			cfg.Logger.Warn("cannot remove the data of a discarded restore", "volume", v.binding.Name(), "err", err)
		}
	}
}
