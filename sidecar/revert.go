package sidecar

import (
	"context"
	"errors"
	"sync"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/internal/authority"
	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/sidecar/internal/backup"
	"github.com/remora-storage/remora/sidecar/internal/host"
	transition "github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/webhook/spec"
)

// A volume is reverted while it has no pod, by the keeper whose replica leads the group. That keeper takes
// an epoch as the owner of a shared volume does, and reports the end of each phase in the Volume object.
// If it fails, the next leader resumes from the marker in the volume.

var errRevertChanged = errors.New("the revert has been canceled or replaced")

// hasTask reports whether a volume still has the given task.
func hasTask(o v1alpha1.Volume, task transition.Task) bool {
	current, _ := transition.TaskOf(&o, "")
	return current == task
}

// revertIfLeader carries out the current phase of the volume's revert, if that falls to this process.
func (sv *sharedVolume) revertIfLeader(ctx context.Context, o *v1alpha1.Volume) (acted bool, _ error) {
	task, report := transition.TaskOf(o, "")
	if report.Done {
		return false, nil
	}
	for _, r := range sv.s.host.Open(sv.name) {
		if r.Group().Wake(); sv.mustOwn(o, r) {
			return true, sv.revert(ctx, o, task, r)
		}
	}
	return false, nil
}

func (sv *sharedVolume) revert(ctx context.Context, o *v1alpha1.Volume, task transition.Task, r *host.Replica) error {
	v := sv.s.newVolume(spec.Volume{Name: o.Name, SharedVolume: o.Name, Class: o.Class, Size: o.Size,
		Bucket: spec.BucketUse{Class: o.Class}})
	v.binding.Set(*o)
	defer v.backup.Remove()
	return sv.hold(ctx, v, r, func(ctx context.Context, stop context.CancelCauseFunc) error {
		var watcher sync.WaitGroup
		defer watcher.Wait()
		defer stop(nil)
		watcher.Go(func() {
			for backoff.Sleep(ctx, ownerCheckEvery) {
				if now, _ := sv.s.host.Object(sv.name); !hasTask(now, task) {
					stop(errRevertChanged)
				}
			}
		})
		err := v.revert(ctx, task)
		if ctx.Err() == nil {
			err = errors.Join(err, v.reportRevert(ctx, task, err))
		}
		if v.beganEpoch {
			sv.s.host.Reopen(r, errors.New("a phase of a revert has ended"))
		}
		return err
	})
}

// revert takes ownership, and carries out one phase of a revert.
func (v *volume) revert(ctx context.Context, task transition.Task) error {
	limited, cancel := context.WithTimeout(ctx, takeoverTimeout)
	defer cancel()
	cfg, _, err := v.beginEpoch(limited)
	if err != nil {
		return err
	}
	o := v.binding.Object()
	if v.s.host.Observe(o); !hasTask(o, task) {
		return errRevertChanged
	}
	cfg.Session = uint64(cfg.Epoch) // any new session discards the responses that were saved for the last mount
	reverter, err := cachefs.NewReverter(cfg)
	if err != nil {
		return err
	}
	v.mu.Lock()
	v.fs = reverter.FS() // eviction takes snapshots through it
	v.mu.Unlock()
	return v.backup.Revert(ctx, task, reverter, v.keys, v.hosted.Path())
}

// reportRevert records the outcome of an attempt in the Volume object.
func (v *volume) reportRevert(ctx context.Context, task transition.Task, failure error) error {
	report := transition.NewReport(v.s.cfg.Node, failure)
	report.Unusable = backup.Unusable(failure)
	_, err := v.s.host.Modify(ctx, v.binding.Name(), func(o *v1alpha1.Volume) error {
		if !transition.SetReport(o, task, report) {
			return authority.ErrUnchanged
		}
		return nil
	})
	return err
}
