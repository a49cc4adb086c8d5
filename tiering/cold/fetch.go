package cold

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/restore"
)

const (
	// FetchTimeout is how long a reader waits for the bucket.
	FetchTimeout = 30 * time.Second
	// attempts is how often a fetch is tried when the data is corrupt or no longer in the expected
	// snapshot.
	attempts = 4
	// maxDownloads limits the concurrent downloads of a replica, each of which holds a buffer of
	// one chunk. Any number of readers can wait.
	maxDownloads = 24
	// outagePause is the delay before a reader's download restarts, after the bucket client has
	// used up its own retry budget.
	outagePause = 100 * time.Millisecond
	deniedPause = time.Second // delay before a download restarts after access was denied
)

// errNotInBucket means that the snapshots that were searched have a different version of the
// blocks, or none.
var errNotInBucket = errors.New("no snapshot in this bucket contains the requested blocks")

// Fetch downloads the cold blocks among blocks [first, first+n) of a chunk into the store. It
// returns false if none of them is cold. The caller must hold the store (see Replica.Hold).
func (t *Tier) Fetch(ctx context.Context, ino meta.Ino, chunk uint64, first, n uint32) (bool, error) {
	s, id := t.cfg.Replica.Store(), chunkID{ino, chunk}
	h, err := s.Evictor.Holding(ino, chunk)
	if blocks := meta.BitmapOf(first, n); err != nil || t.cold(h).And(blocks).Count() == 0 {
		return err == nil && t.ahead.overtook(h.Blob, blocks.And(h.Resident)), err
	}
	blob := h.Blob // h is large, and must not stay in memory during the wait
	t.watch(s)
	t.fetches.Add(1)
	if cachefs.AcceptsPrefetched(ctx) { // the first attempt of a file operation, not an upload or a peer
		t.misses.Add(1)
	}
	telemetry.FetchedFromBucket(ctx) // the reader may wait behind another download of the chunk
	t.demanded.Store(time.Now().UnixNano())
	t.throttle(ctx)
	ctx, cancel := context.WithTimeout(ctx, t.timeout)
	defer cancel()
	t.usage.touch(blob)
	if err = t.await(ctx, s, id, t.ahead.missed(id, first, n, t.cfg.Limit())); err != nil {
		t.failures.Add(1)
		t.ahead.unmark(blob) // blocks that a peer supplies instead must not be dropped
	}
	t.usage.touch(blob)
	return true, err
}

// await downloads blocks for a reader, and retries temporary errors until ctx ends. If access is
// denied, it retries once, because the endpoint then reloads its credentials, and then for
// Config.DeniedTimeout.
func (t *Tier) await(ctx context.Context, s *store.Store, id chunkID, blocks meta.Bitmap) error {
	for deniedAt := (time.Time{}); ; {
		err := t.download(ctx, s, id, blocks, false)
		switch {
		case errors.Is(err, bucket.ErrDenied) && deniedAt.IsZero():
			deniedAt = time.Now()
		case errors.Is(err, bucket.ErrDenied) && time.Since(deniedAt) < t.cfg.DeniedTimeout && backoff.Sleep(ctx, deniedPause):
		case isOutage(err) && backoff.Sleep(ctx, outagePause):
		case errors.Is(err, context.DeadlineExceeded) && !isOutage(err):
			// The reader may have been queued behind other downloads, which know the cause.
			return errors.Join(err, t.cfg.Catalogue.Bucket.Outage().Err)
		default:
			return err
		}
	}
}

// isOutage reports whether err means that the bucket may return the data later.
func isOutage(err error) bool { return bucket.Temporary(err) && !isLost(err) }

// Heal replaces blocks that are corrupt on disk, if a snapshot has them. The caller must hold the
// store (see Replica.Hold).
func (t *Tier) Heal(ctx context.Context, w store.Want) error {
	ctx, cancel := context.WithTimeout(ctx, t.timeout)
	defer cancel()
	return t.download(ctx, t.cfg.Replica.Store(), chunkID{w.Ino, w.Chunk}, w.Blocks, true)
}

// cold returns the blocks of a chunk that must be fetched from the bucket. Absent blocks that have
// changed since the origin must come from a peer instead. The caller must hold the store.
func (t *Tier) cold(h *store.Holding) meta.Bitmap {
	absent := h.Want
	absent.Blocks = h.Absent
	inOrigin, err := t.InOrigin(absent)
	if err != nil { // the download repeats the lookup, and returns its error
		inOrigin = h.Absent
	}
	return h.Evicted.Or(inOrigin)
}

// download fetches the given blocks of a chunk into the store. Unless heal is set, it skips blocks
// that are not cold.
func (t *Tier) download(ctx context.Context, s *store.Store, id chunkID, blocks meta.Bitmap, heal bool) error {
	unlock, err := t.chunks.lock(ctx, id)
	if err != nil {
		return fmt.Errorf("wait for the bucket: %w", err)
	}
	defer unlock()
	if !heal && cachefs.AcceptsPrefetched(ctx) && t.ahead.streamed.has(id) {
		return nil
	}
	if err := t.spill(s, id); err != nil || blocks.IsZero() {
		return err
	}
	for attempt := 1; ; attempt++ {
		h, err := s.Evictor.Holding(id.ino, id.chunk)
		if blocks = blocks.And(h.Blocks); !heal {
			blocks = blocks.And(t.cold(h))
		}
		if err != nil || blocks.IsZero() {
			return err
		}
		f := &fetch{t: t, s: s, h: h, left: blocks}
		if err = f.run(ctx, attempt > 1); !isLost(err) || attempt == attempts {
			return err
		}
	}
}

// isLost reports whether err means that the bucket is reachable but did not return the data.
func isLost(err error) bool {
	return restore.IsDamage(err) || errors.Is(err, errNotInBucket) || errors.Is(err, catalogue.ErrNoSnapshot)
}

// fetch is one attempt to download blocks of a chunk.
type fetch struct {
	t    *Tier
	s    *store.Store
	h    *store.Holding
	left meta.Bitmap
	// onPiece, if set, receives the located pieces, which are then not written to the store.
	onPiece func(*restore.Snapshot, restore.Piece) error
}

func (f *fetch) run(ctx context.Context, refresh bool) error {
	errOrigin := f.fromOrigin(ctx)
	switch err := f.fromOwn(ctx, refresh); {
	case f.left.IsZero():
		return nil
	case isOutage(errOrigin):
		return errOrigin
	default:
		return cmp.Or(err, errOrigin, errNotInBucket)
	}
}

func (f *fetch) fromOrigin(ctx context.Context) error {
	o := f.t.origin.Load()
	if o == nil {
		return nil
	}
	meter, before := &f.t.meter, f.left.Count()
	meter.inFlight.Add(1)
	defer func() {
		meter.inFlight.Add(-1)
		meter.fetched.Add(int64(before-f.left.Count()) * record.BlockSize)
	}()
	from, err := o.open(ctx, f.s)
	if err != nil {
		return err
	}
	// After a state transfer from a peer, blocks that changed since the origin snapshot are also
	// absent, and must not be read from the origin.
	at := meta.Change{Epoch: from.Position.Epoch, Seq: from.Position.Seq}
	unchanged, err := f.s.Filler.Unchanged(f.h.Blob, f.h.Absent, at)
	if err != nil {
		return err
	}
	return f.from(ctx, from, unchanged)
}

// fromOwn reads evicted blocks from the most recently used snapshot of the volume. With refresh, it
// rereads the catalog and tries the pinned snapshot and then the newest.
func (f *fetch) fromOwn(ctx context.Context, refresh bool) error {
	if f.left.Without(f.h.Absent).Count() == 0 {
		return nil
	}
	if from := f.t.reading.Load(); from != nil && !refresh {
		return f.from(ctx, from, meta.Bitmap{})
	}
	c, err := f.t.cfg.Catalogue.Catalogue(ctx)
	if err != nil || c.Newest() == nil {
		return err
	}
	for _, n := range []pack.Number{c.PinnedBy(f.t.cfg.ID), c.Newest().Number} {
		if n == 0 || f.left.IsZero() {
			continue
		}
		var from *restore.Snapshot
		if from, err = f.t.snapshot(ctx, n); err == nil {
			f.t.reading.Store(from)
			err = f.from(ctx, from, meta.Bitmap{})
		}
		if isOutage(err) {
			break // the next snapshot may lack the blocks, which would look like a loss
		}
	}
	return err
}

// from reads from a snapshot the blocks whose seals match the store's, and the absent blocks in
// unchanged.
func (f *fetch) from(ctx context.Context, from *restore.Snapshot, unchanged meta.Bitmap) error {
	w := f.h.Want
	w.Blocks = f.left
	pieces, err := from.LocateReadable(ctx, w)
	for i := 0; i < len(pieces) && err == nil; i++ {
		p := pieces[i]
		switch p.Blocks = same(&p, f.h, false).Or(p.Blocks.And(unchanged)); {
		case p.Blocks.IsZero():
		case f.onPiece != nil:
			err = f.onPiece(from, p)
		default:
			err = from.Read(ctx, p, f.t.cfg.Catalogue.Keys, f.fill)
		}
	}
	return err
}

func (f *fetch) fill(c store.Content) error {
	// Setting Last to the maximum is safe even if the blob was written in the meantime: a block
	// that is still absent has not changed, and the store compares the seals of all other blocks.
	c.Last = meta.Change{Epoch: math.MaxInt64}
	c.Awaited = true
	filled, err := f.s.Filler.FillSealed(c)
	if err == nil && filled.Newer == 0 {
		f.left = f.left.Without(c.Blocks)
	}
	f.t.downloaded.Add(int64(len(c.Data)))
	if f.s.Counts().UnsavedBytes >= maxUnsaved {
		f.t.signal()
	}
	return err
}

// same returns the blocks of a piece that come from the same writes as the store's blocks.
// Checksums cover the ciphertext, so they can be compared only for the volume's own snapshots.
func same(p *restore.Piece, h *store.Holding, checksums bool) (blocks meta.Bitmap) {
	for i := range p.Names {
		was, is := &p.Names[i], &h.Seals[p.Names[i].Block]
		if pack.SameWrite(was, is) && (!checksums || was.CRC == is.CRC) {
			blocks.Set(was.Block)
		}
	}
	return blocks.And(p.Blocks).Without(h.Absent)
}

// snapshot opens snapshot n of this volume.
func (t *Tier) snapshot(ctx context.Context, n pack.Number) (*restore.Snapshot, error) {
	last := t.reading.Load()
	if last != nil && last.Number == n {
		return last, nil
	}
	m, err := t.manifests.read(ctx, t.cfg.Catalogue, n)
	if err != nil {
		return nil, err
	} else if last != nil {
		return last.Sibling(m), nil
	}
	return restore.New(t.cfg.Catalogue, m), nil
}
