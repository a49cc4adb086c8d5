package sidecar

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/sidecar/authority"
	"github.com/remora-storage/remora/tiering/restore"
	"github.com/remora-storage/remora/tiering/snapshot"
	"github.com/remora-storage/remora/webhook/spec"
)

// recordRestore stores in the Pending Volume that its restore has begun. From then on, the volume
// does not start empty, even if the annotation is removed or the pod moves to another node.
func (v *volume) recordRestore(ctx context.Context) error {
	if err := v.prepare(ctx); err != nil || v.object.RestoredFrom == v.spec.Bucket.From {
		return err
	}
	err := v.modify(ctx, func(o *v1alpha1.Volume) {
		if o.Phase == v1alpha1.VolumePending {
			o.RestoredFrom = v.spec.Bucket.From
		}
	})
	if err != nil && v.s.cfg.held() && ctx.Err() == nil { // node plugins of earlier releases refuse this
		v.s.cfg.Logger.Warn("cannot record that the restore has begun; keep the annotation from until it completes",
			"volume", v.object.Name, "err", err)
		return nil
	}
	return err
}

// checkNoRestoreBegun refuses to initialize an empty volume in place of an unfinished restore. It
// is for volumes without the annotation from.
func (v *volume) checkNoRestoreBegun(ctx context.Context, o v1alpha1.Volume) error {
	if o.Phase != v1alpha1.VolumePending || o.RestoredFrom == "" {
		return nil
	}
	discard := "stop remora dev and run `remora restore --abort --to " + o.Name + "`"
	if v.s.cfg.held() {
		discard = "delete the workload and the Volume " + o.Name + ", then create the workload again"
	}
	err := fmt.Errorf("the restore from %q is not finished, and the pod no longer has the annotation %s.%s/%s; "+
		"to resume the restore, set the annotation again; to start with an empty volume, %s",
		o.RestoredFrom, v.spec.Name, spec.Domain, spec.AttrFrom, discard)
	v.tellRestore(ctx, authority.Outcome{Failed: true, Message: err.Error()})
	return err
}

// removeStaged frees the space that a discarded restore to the same name has left on this node.
func (v *volume) removeStaged() {
	cfg := &v.s.cfg
	names, _ := cfg.fs.List(cfg.Disks) // opening the disk directory reports this error
	for _, name := range names {
		place := snapshot.Place{Disks: filepath.Join(cfg.Disks, name), Volume: v.object.Name}
		if _, err := cfg.fs.Stat(place.Staging()); err != nil {
			continue
		}
		if err := cfg.fs.RemoveAll(place.Staging()); err != nil {
			cfg.Logger.Warn("cannot remove the data of a discarded restore", "volume", v.object.Name, "err", err)
		}
	}
}

// restoreAdvice returns how a user can get past a failed restore, or "".
func (v *volume) restoreAdvice(err error, loss *restore.DataLossError) string {
	switch {
	case loss != nil:
		return fmt.Sprintf("; put the objects back into the bucket, or name another snapshot; to restore "+
			`everything else, set %s.%s/%s: "true"`, v.spec.Name, spec.Domain, spec.AttrAcceptDataLoss)
	case errors.Is(err, restore.ErrMetadataLost):
		return "; put the object back into the bucket, or name another snapshot"
	case disk.IsNoSpace(err):
		return fmt.Sprintf("; the restore resumes when node %s has enough free disk space", v.s.cfg.Node)
	}
	return ""
}

// reportDataLoss reports what the annotation accept-data-loss has given up.
func (v *volume) reportDataLoss(ctx context.Context, loss *restore.DataLossError) {
	v.s.cfg.Logger.Warn("volume is restored with data loss", "volume", v.object.Name, "err", loss)
	details := fmt.Sprintf("the files were renamed to NAME%s and are listed in /%s",
		snapshot.DamagedSuffix, snapshot.LossReport)
	if v.spec.FSType != "" {
		details = "the file system on this block volume may be corrupt"
	}
	v.tellRestore(ctx, authority.Outcome{DataLoss: true, Message: fmt.Sprintf(
		"restored without %s, which read as zeros; %s%s", loss.Summary(), details, lostFilesForEvent(loss))})
}

// lostFilesForEvent lists the first affected files. File names go into events only, never into logs.
func lostFilesForEvent(loss *restore.DataLossError) string {
	const maxBytes = 400 // an event's message is limited to 1 KiB
	var list strings.Builder
	_ = loss.WriteList(&list) // a Builder does not fail
	text := strings.ReplaceAll(strings.TrimSpace(list.String()), "\n", "; ")
	if len(text) > maxBytes {
		text = strings.ToValidUTF8(text[:maxBytes], "") + "..."
	}
	return "; affected: " + text
}
