package sidecar

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/sidecar/replication"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/bucket/observed"
	"github.com/remora-storage/remora/tiering/bucket/s3"
	"github.com/remora-storage/remora/tiering/cold"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/snapshot"
	"github.com/remora-storage/remora/tiering/upload"
)

// snapshots of the pod's volumes go to one bucket.
type snapshots struct {
	bucket   *bucket.Bucket
	observed *observed.Operations
	refused  error // why there is no bucket
	tiers    cold.Tiers
	queues   snapshot.Queues
	holds    sync.Map // *writeHold by *volume
}

var errNotMounted = errors.New("is not mounted yet: try again")

// openBucket opens the bucket that is configured. One that cannot be used is no reason to keep a pod from its data.
func (s *sidecar) openBucket() {
	if s.cfg.relayed() {
		s.relayBucket()
		return
	}
	if s.cfg.Bucket.URL == "" {
		s.snapshots.refused = errors.New("there is no bucket: start remora dev with --bucket URL, or by make dev")
		if s.cfg.held() {
			s.snapshots.refused = errors.New("there is no bucket: it needs node mode, and a class with spec.bucket")
		}
		return
	}
	end, err := s3.New(s.cfg.Bucket)
	if err != nil {
		s.snapshots.refused = fmt.Errorf("--bucket: %w", err)
		s.cfg.Logger.Error("there are no snapshots; the volumes are served all the same", "err", s.snapshots.refused)
		return
	}
	s.useBucket(end, end.String())
}

func (s *sidecar) useBucket(end bucket.Endpoint, name string) {
	s.trace.Registry().MustRegister(&s.snapshots.tiers, &s.snapshots.queues)
	s.snapshots.observed = observed.NewOperations(s.trace)
	s.snapshots.bucket = bucket.New(observed.New(end, name, s.trace), bucket.Config{})
}

// attachQueue has a replica upload its frozen states, whether or not its pod is still here.
func (s *sidecar) attachQueue(g *replication.Group, o *v1alpha1.Volume, dir string, keys *seal.Keys,
	t snapshot.Cold,
) {
	name := o.Name
	g.Attach(s.snapshots.queues.Add(name, snapshot.NewQueue(snapshot.Config{
		Replica: g, Cold: t,
		Upload: upload.Config{Bucket: s.snapshots.bucket, Volume: pack.Volume(o.UID), Name: o.Namespace + "/" + name,
			Keys: keys, FS: s.cfg.fs, Dir: dir, Rand: s.cfg.rand, Now: s.cfg.now,
			Logger: s.cfg.Logger.With("volume", name)},
		Observe: func(ctx context.Context, operation string, work func(context.Context) error) error {
			return s.snapshots.observed.Do(ctx, name, operation, work)
		},
	})))
}

// snapshotQueue is that of the volume's replica, once the volume is open.
func (v *volume) snapshotQueue() (*snapshot.Queue, error) {
	v.mu.Lock()
	name, ready := v.object.Name, v.ready
	v.mu.Unlock()
	if err := v.s.snapshots.refused; err != nil {
		return nil, err
	}
	if q := v.s.snapshots.queues.Get(name); ready && q != nil {
		return q, nil
	}
	return nil, fmt.Errorf("volume %s %w", name, errNotMounted)
}

// freeze takes a snapshot, and leaves its upload to the queue. h may be nil; it is released as soon as the
// moment is fixed, and if it has run out before, there is no snapshot (errHoldEnded).
func (v *volume) freeze(ctx context.Context, r snapshot.Request, h *writeHold) (snapshot.Status, error) {
	q, err := v.snapshotQueue()
	if err == nil && h == nil && !r.Automatic && v.freezesDisk() {
		h, err = v.holdWrites(ctx, maxHold)
	}
	if err != nil {
		return snapshot.Status{}, err
	}
	v.mu.Lock()
	r.Class, r.Size = v.object.Class, v.object.Size
	v.mu.Unlock()
	m := snapshot.Moment{Sync: func(ctx context.Context) error { return v.fs.Sync(ctx, &cachefs.Caller{}) }}
	if h != nil {
		defer h.release()
		m.Fixed = h.end
	}
	return q.Freeze(ctx, r, m)
}

// takeSnapshot is freeze for a person who asks for one volume.
func (v *volume) takeSnapshot(ctx context.Context, r snapshot.Request) (snapshot.Status, error) {
	return v.freeze(ctx, r, nil)
}

// snapshot is freeze, and waits for the upload.
func (v *volume) snapshot(ctx context.Context, r snapshot.Request) (st snapshot.Status, err error) {
	q, err := v.snapshotQueue()
	if err == nil {
		st, err = v.freeze(ctx, r, nil)
	}
	if err != nil {
		return st, err
	}
	return q.Wait(ctx, st.Name)
}

// snapshotForEviction is cold.Config.Upload. A snapshot that waits already does as well as an automatic one.
func (v *volume) snapshotForEviction(ctx context.Context) (bool, error) {
	q, err := v.snapshotQueue()
	if err != nil {
		return false, nil
	}
	if waiting := q.Waiting(); len(waiting) > 0 {
		_, err = q.Wait(ctx, waiting[0].Name)
	} else {
		_, err = v.snapshot(ctx, snapshot.Request{Automatic: true})
	}
	if errors.Is(err, store.ErrDropped) { // the bucket has not failed: the next round asks again
		err = nil
	}
	return true, err
}
