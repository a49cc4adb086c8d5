package catchup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/internal/replication/wire"
)

// The origin of a lazily restored volume is the snapshot that it was restored from. A replica is
// covered if it has pinned the origin, and each of its absent blocks is unchanged since then. A covered
// replica votes and reports like one that has all content. A learner becomes covered in these steps:
//
//  1. After its state transfer, it requests the origin from the leader, and pins it.
//  2. It fetches the blocks that have changed since the origin.
//  3. It copies the blocks that its peers have downloaded, so that replacing a replica does not make
//     the volume depend on the bucket for more data.
//  4. It takes a checkpoint, and is covered until its next state transfer.
//
// A voter never requests the origin. The controller relies on that when it releases the snapshot after
// all voters have reported that they do not read it.

// Origin is the part of a Tier that keeps the origin. Only one goroutine calls OriginAt and
// AdoptOrigin, and the callers of all methods hold the store.
type Origin interface {
	// OriginAt returns the last change that the origin contains. pinned is false if the replica has no
	// origin that is protected from deletion.
	OriginAt(ctx context.Context) (at meta.Change, pinned bool, err error)
	// OriginFile returns the encrypted description of the origin, or nil if the replica has none or has
	// all content.
	OriginFile() ([]byte, error)
	// AdoptOrigin pins the origin that a peer's OriginFile describes, and durably records it.
	AdoptOrigin(ctx context.Context, file []byte) error
}

// maxOriginFile limits the response to BulkOrigin, in bytes.
const maxOriginFile = 64 << 10

// errHasOrigin ends a rebuild, which would make the peers download the origin's blocks.
var errHasOrigin = errors.New("the replica has pinned its origin")

// originSearch is the state of pinnedOrigin.
type originSearch struct {
	askedFor *store.Store // the store for which the leader has responded
	retry    backoff.Exponential
	retryAt  time.Time
}

// pinnedOrigin returns the last change that the replica's origin contains, or false if the replica must
// be rebuilt without one. It does no I/O once the result is known.
func (f *Filler) pinnedOrigin(ctx context.Context, s *store.Store) (meta.Change, bool) {
	t, ok := f.Tier().(Origin)
	if !ok || time.Now().Before(f.search.retryAt) {
		return meta.Change{}, false
	}
	at, pinned, err := t.OriginAt(ctx)
	if err == nil && !pinned && f.search.askedFor != s && f.isLearner() {
		file, errLeader := f.requestOrigin(ctx)
		if errLeader != nil { // the leader is unavailable or an older version
			f.search.retryAt = time.Now().Add(f.search.retry.Next())
			return at, false
		}
		if len(file) == 0 {
			f.search.askedFor = s
		} else if err = t.AdoptOrigin(ctx, file); err == nil {
			at, pinned, err = t.OriginAt(ctx)
		}
	}
	if err != nil && ctx.Err() == nil {
		f.search.retryAt = time.Now().Add(f.search.retry.Next())
		f.Replica.Logger.Warn("cannot pin the snapshot that the volume is restored from; "+
			"until that succeeds, the replica is in sync only with all content", "err", err)
	}
	return at, pinned && err == nil
}

func (f *Filler) isLearner() bool { return slices.Contains(f.Log.Status().Learners, f.Replica.ID) }

// requestOrigin returns the leader's origin file, which is empty if the leader needs no origin.
func (f *Filler) requestOrigin(ctx context.Context) ([]byte, error) {
	peers := f.peers()
	if len(peers) == 0 {
		return nil, errNoLeader
	}
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	response, err := f.bulkRequest(ctx, peers[0], wire.Request(wire.BulkOrigin), 0, maxOriginFile)
	if err != nil {
		return nil, err
	}
	return response[1:], nil
}

// sendOrigin responds to BulkOrigin.
func (f *Filler) sendOrigin(w io.Writer) (err error) {
	var file []byte
	if t, ok := f.Tier().(Origin); ok {
		if file, err = t.OriginFile(); err != nil {
			return err
		}
	}
	_, err = w.Write(append([]byte{0}, file...))
	return err
}

// fillBesideOrigin makes one pass for a replica that has pinned its origin, whose last change is at.
func (f *Filler) fillBesideOrigin(ctx context.Context, s *store.Store, at meta.Change) error {
	var errChanged error
	if !f.Replica.HasContent() {
		errChanged = f.fillChanged(ctx, s, at)
	}
	if errChanged == nil && !f.isLearner() { // a voter counts toward the quorum already
		errChanged = f.cover(ctx, s, at)
	}
	if err := errors.Join(errChanged, f.copyDownloaded(ctx, s)); err != nil {
		return err
	}
	return f.cover(ctx, s, at)
}

// fillChanged fetches the absent blocks that the origin does not have.
func (f *Filler) fillChanged(ctx context.Context, s *store.Store, at meta.Change) error {
	r := f.newRebuild(s)
	r.missing = func(ctx context.Context, after store.Cursor, n int) ([]store.Want, store.Cursor, error) {
		return s.Filler.MissingSince(ctx, at, after, n)
	}
	return f.traced("rebuild.content", s, func() error { return r.run(ctx, func() error { return nil }) })
}

// cover marks the replica as covered, if it is.
func (f *Filler) cover(ctx context.Context, s *store.Store, at meta.Change) error {
	if f.Replica.HasContent() {
		return nil
	}
	covered, err := s.Filler.CoveredBy(ctx, at)
	if err != nil || !covered {
		return err
	}
	if err := f.Apply.AwaitNewCheckpoint(ctx); err != nil { // fetched blocks count only once they are durable
		return fmt.Errorf("save the fetched blocks: %w", err)
	}
	if !f.Replica.Stopped() {
		f.Replica.SetCovered(s)
		f.Replica.Logger.Info("the replica has all content that is not in its pinned source snapshot")
	}
	return nil
}
