package backup

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/replication"
	"github.com/remora-storage/remora/sidecar/session"
	"github.com/remora-storage/remora/tiering/browse"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/restore"
	"github.com/remora-storage/remora/tiering/snapshot"
	"github.com/remora-storage/remora/tiering/upload"
)

var errNotMounted = errors.New("is not mounted yet; retry later")

// attachQueue gives a replica a queue that uploads its frozen states, whether or not the volume's
// pod is still on this node.
func (s *Service) attachQueue(g *replication.Group, o *v1alpha1.Volume, dir string, keys *seal.Keys,
	t snapshot.Cold,
) {
	name := o.Name
	g.Attach(s.queues.Add(name, snapshot.NewQueue(snapshot.Config{
		Replica: g, Cold: t, AwaitCommitted: g.AwaitCommitted,
		StoredFull: func(n pack.Number) { s.renewBase(name, n) },
		Upload: upload.Config{Bucket: s.bucket, Volume: pack.Volume(o.UID), Name: o.Namespace + "/" + name,
			Keys: keys, FS: s.cfg.FS, Dir: dir, Rand: s.cfg.Rand, Now: s.cfg.Now, Pace: s.cfg.Pace, Writer: writerOf(o),
			MayPage: func() bool { return s.mayPage(name) }, InlineBytes: s.cfg.InlineManifestBytes,
			Logger: s.cfg.Logger.With("volume", name)},
		Observe: func(ctx context.Context, operation string, work func(context.Context) error) error {
			return s.observed.Do(ctx, name, operation, work)
		},
	})))
}

// snapshotQueue returns the upload queue of the volume's replica. It fails if there is no bucket or
// the volume is not open yet.
func (v *Volume) snapshotQueue() (*snapshot.Queue, error) {
	name, ready := v.binding.Name(), v.mount.FS() != nil
	if err := v.s.unavailable; err != nil {
		return nil, err
	}
	if q := v.s.queues.Get(name); ready && q != nil {
		return q, nil
	}
	return nil, fmt.Errorf("volume %s %w", name, errNotMounted)
}

// freeze takes a snapshot and queues its upload. The hold h may be nil. Otherwise freeze releases h
// as soon as the snapshot's point in time is fixed. If h has expired by then, freeze takes no
// snapshot and returns errHoldEnded.
func (v *Volume) freeze(ctx context.Context, r snapshot.Request, h *writeHold) (snapshot.Status, error) {
	q, err := v.snapshotQueue()
	if err == nil && h == nil && !r.Automatic && v.freezesDisk() {
		h, err = v.holdWrites(ctx, maxHold)
	}
	if err != nil {
		return snapshot.Status{}, err
	}
	o := v.binding.Object()
	r.Class, r.Size = o.Class, o.Size
	m := snapshot.FreezeHooks{Sync: func(ctx context.Context) error { return v.mount.FS().Sync(ctx, &cachefs.Caller{}) }}
	if h != nil {
		defer h.release()
		m.Fixed = h.end
	}
	return q.Freeze(ctx, r, m)
}

// snapshot takes a snapshot and waits until it is uploaded.
func (v *Volume) snapshot(ctx context.Context, r snapshot.Request) (st snapshot.Status, err error) {
	q, err := v.snapshotQueue()
	if err == nil {
		st, err = v.freeze(ctx, r, nil)
	}
	if err != nil {
		return st, err
	}
	return q.Wait(ctx, st.Name)
}

// snapshotForEviction implements cold.Config.Upload. It waits for a pending snapshot if there is
// one, and otherwise takes an automatic snapshot.
func (v *Volume) snapshotForEviction(ctx context.Context) (bool, error) {
	q, err := v.snapshotQueue()
	if err != nil {
		return false, nil
	}
	// Store the wrapped key first, so that cold data can be recovered without this cluster.
	if v.s.cfg.InCluster {
		if err := v.register(ctx); err != nil {
			return true, fmt.Errorf("register the volume in the bucket: %w", err)
		}
	}
	if waiting := q.Waiting(); len(waiting) > 0 {
		_, err = q.Wait(ctx, waiting[0].Name)
	} else {
		_, err = v.snapshot(ctx, snapshot.Request{Automatic: true})
	}
	if errors.Is(err, store.ErrDropped) { // not a bucket failure; the next eviction round retries
		err = nil
	}
	return true, err
}

// SnapshotView returns the contents of the volume's .snapshots directory. It returns nil if there
// is no bucket, and for a block volume, whose pod sees a different file system.
func (v *Volume) SnapshotView() session.Snapshots {
	q, err := v.snapshotQueue()
	if err != nil || v.spec.FSType != "" {
		return nil
	}
	return browse.NewFS(browse.New(browse.Config{Catalogue: q.Catalogue(), Queue: q}),
		v.s.cfg.Logger.With("volume", v.binding.Name()))
}

// ReadOnlyView returns the file system of a ReadOnlyMany volume. Its requests wait for the bucket as
// long as those for cold data.
func (v *Volume) ReadOnlyView(of *restore.Snapshot) session.Snapshots {
	source := &catalogue.Client{Volume: of.Volume(), Keys: of.Source().Keys,
		Bucket: v.s.relayedBucket(v.binding.Name(), bucket.Config{Patience: clusterFetchTimeout, MaxPause: 2 * time.Second})}
	return browse.NewRootFS(browse.New(browse.Config{Catalogue: source}), of.Manifest, clusterFetchTimeout,
		v.s.cfg.Logger.With("volume", v.binding.Name()))
}

// listTimeout limits how long ListSnapshots waits for the bucket.
const listTimeout = 2 * time.Second

// ListSnapshots returns the snapshots in the volume's catalog, which it decrypts with keys.
func (v *Volume) ListSnapshots(ctx context.Context, keys *seal.Keys) (any, error) {
	if v.s.bucket == nil {
		return nil, errors.New("no bucket is configured for this pod")
	}
	id, err := pack.ParseVolume(v.binding.Object().UID)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	client := catalogue.Client{Bucket: v.s.bucket, Volume: id, Keys: keys, Now: v.s.cfg.Now}
	c, err := client.Catalogue(ctx)
	if errors.Is(err, catalogue.ErrNoSnapshot) {
		return []pack.Snapshot{}, nil
	} else if err != nil {
		return nil, err
	}
	for i := range c.Snapshots {
		c.Snapshots[i].Pins = c.Snapshots[i].PinsAt(v.s.cfg.Now())
	}
	return c.Snapshots, nil
}
