package snapshot

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/upload"
)

// maxLostAttempts is the number of consecutive upload attempts that must find blocks missing or
// corrupt before the snapshot is aborted.
const maxLostAttempts = 3

// Next makes one attempt to upload the oldest queued snapshot, if there is one.
func (q *Queue) Next(ctx context.Context) error {
	q.uploading.Lock()
	defer q.uploading.Unlock()
	return q.withStore(ctx, func(ctx context.Context, s *store.Store) error {
		j := q.take()
		if j == nil {
			return nil
		}
		defer q.refresh(s)
		ctx = telemetry.WithTraceparent(ctx, j.request.Traceparent)
		var st Status
		err := q.cfg.Observe(ctx, "create", func(ctx context.Context) (err error) {
			st.Snapshot, err = q.send(ctx, s, j.frozen, j.request)
			return err
		})
		if err != nil {
			q.failed(j, err)
			return err
		}
		st.Finished = time.Now()
		j.frozen.Drop()
		q.cfg.Replica.GiveBack()
		q.stored(ctx, j, st)
		return nil
	})
}

func (q *Queue) take() *job {
	q.mu.Lock()
	defer q.mu.Unlock()
	i := slices.IndexFunc(q.jobs, func(j *job) bool { return j.frozen != nil })
	if i < 0 {
		return nil
	}
	q.jobs[i].active = true
	return q.jobs[i]
}

// send uploads a frozen state, unless an earlier attempt already stored it.
func (q *Queue) send(ctx context.Context, s *store.Store, f *store.Frozen, r Request,
) (entry pack.Snapshot, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		select {
		case <-f.Done():
			cancel()
		case <-ctx.Done():
		}
	}()
	if entry, err = q.sentBefore(ctx, f); err != nil || entry.Number != 0 {
		return entry, err
	}
	cfg := q.cfg.Upload
	cfg.OnUsage = q.limits.set
	cfg.SnapshotName, cfg.Time, cfg.Schedule = f.Name, f.Time, r.Schedule
	cfg.Full, cfg.Automatic, cfg.Class, cfg.Size, cfg.Reverted = r.Full, r.Automatic, r.Class, r.Size, r.Reverted
	// Automatic snapshots are never throttled: writes are waiting for free space, or the shipped
	// log has a gap.
	if !r.Automatic {
		cfg.Throttle = (&throttle{store: s.Freezer, batches: s.Batches(), resumed: time.Now()}).pause
	} else {
		cfg.Pace = nil
	}
	err = f.Use(func(st *store.FrozenState) (err error) {
		cfg.Store = image{st, ctx, q}
		entry, err = upload.Run(ctx, cfg)
		return err
	})
	if errors.Is(err, errLost) {
		err = errors.Join(err, q.Catalogue().PauseRepair(ctx))
	}
	return entry, err
}

// sentBefore returns the catalog entry of a frozen state that is already stored, or the zero entry.
func (q *Queue) sentBefore(ctx context.Context, f *store.Frozen) (none pack.Snapshot, _ error) {
	c, err := q.Catalogue().Catalogue(ctx)
	if errors.Is(err, catalogue.ErrNoSnapshot) {
		return none, nil
	} else if err != nil {
		return none, err
	}
	if entry, err := Named(c, f.Name); err == nil && entry.Time.Equal(f.Time) {
		return entry, nil
	}
	if c.Newest() == nil {
		return none, nil
	}
	// upload.Begin checks the order, too, but only after it has superseded another node's upload. It
	// also decides what a manifest that cannot be read means.
	newest, err := q.Catalogue().Summary(ctx, c.Newest().Number)
	if err != nil {
		return none, nil
	}
	return none, f.Use(func(st *store.FrozenState) error {
		return upload.CheckSuccessor(image{st, ctx, q}, newest.Position)
	})
}

// failed records a failed upload and aborts the snapshot if a retry cannot help. If the bucket
// caused the failure, the error is also reported on all other queued snapshots.
func (q *Queue) failed(j *job, err error) {
	if j.lostAttempts++; !errors.Is(err, errLost) && !errors.Is(err, store.ErrCorrupt) {
		j.lostAttempts = 0
	}
	refused := errors.Is(err, upload.ErrNotOwner) || errors.Is(err, catalogue.ErrSuperseded) ||
		errors.Is(err, upload.ErrOvertaken) || errors.Is(err, catalogue.ErrOtherSite) || errors.Is(err, pack.ErrTooLarge)
	if !j.request.Automatic && (refused || j.lostAttempts >= maxLostAttempts) {
		j.frozen.Abort(err)
	}
	affectsAll := j.lostAttempts == 0 && j.frozen.Err() == nil && !j.request.Automatic
	q.mu.Lock()
	defer q.mu.Unlock()
	j.active = false
	for _, other := range q.jobs {
		if other.frozen == nil || other.frozen.Err() != nil || other != j && !affectsAll {
			continue
		}
		// Automatic snapshots are not retried. The requester takes a newer one if it still needs
		// one.
		if other.fail(err); other.request.Automatic {
			other.frozen.Drop()
			other.frozen, other.status.Phase = nil, Failed
			q.cfg.Replica.GiveBack()
		}
	}
	q.broadcast()
}

// stored prunes old snapshots and garbage after a successful upload, and then wakes the waiters.
func (q *Queue) stored(ctx context.Context, j *job, st Status) {
	if q.cfg.Cold != nil && q.cfg.Cold.Evicts() {
		q.cfg.Cold.Wake()
	}
	if j.request.Full && q.cfg.StoredFull != nil {
		q.cfg.StoredFull(st.Number)
	}
	err := q.cfg.Observe(ctx, "clean", func(ctx context.Context) (err error) {
		if st.Deleted, err = q.Catalogue().Prune(ctx, j.request.Keep); err != nil {
			return err
		}
		_, err = q.Catalogue().Sweep(ctx, catalogue.SweepOptions{})
		return err
	})
	warnings := q.limits.warnings()
	for _, w := range warnings {
		q.cfg.Upload.Logger.Warn("volume is close to a size limit of snapshots", "err", w)
	}
	if err != nil {
		warnings = append(warnings, fmt.Sprint("the snapshot is stored, but cleanup failed and will be retried "+
			"after the next snapshot: ", err))
	}
	st.Warning = strings.Join(warnings, "; ")
	if !st.Automatic {
		q.cfg.Upload.Logger.Info("snapshot is stored", "snapshot", uint64(st.Number), "name", st.Name,
			"bytes", st.Bytes, "sent", st.Sent, "deleted", st.Deleted)
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	j.frozen, j.active, j.status, j.err = nil, false, st, nil
	q.broadcast()
}
