package snapshot

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/restore"
)

// Request describes a snapshot to take. It is stored on disk with the frozen state.
type Request struct {
	Name      string `json:"-"`                   // empty means the current time in UTC
	Schedule  string `json:"schedule,omitempty"`  // schedule that requested the snapshot
	Automatic bool   `json:"automatic,omitempty"` // see pack.Snapshot; the upload is not retried
	Full      bool   `json:"full,omitempty"`      // upload everything instead of only the changes
	Keep      int    `json:"keep,omitempty"`      // snapshots to retain; see catalogue.Client.Prune
	Class     string `json:"class,omitempty"`     // class of the volume
	Size      int64  `json:"size,omitempty"`      // volume size in bytes
	Reverted  bool   `json:"reverted,omitempty"`  // see upload.Config
	// Traceparent makes the upload part of the requester's trace, also after a restart.
	Traceparent string `json:"traceparent,omitempty"`
}

// ErrBadName means that a snapshot name is invalid.
var ErrBadName = errors.New("must be at most 253 characters of a-z, 0-9, '.' and '-', must start with a letter " +
	"or digit, and must not be a number or latest (example: before-upgrade)")

var validName = regexp.MustCompile(`^[a-z0-9][a-z0-9.-]{0,252}$`)

// CheckName returns ErrBadName if name is invalid. All-digit names are reserved for snapshot
// numbers, and "latest" is reserved for the newest state.
func CheckName(name string) error {
	if !validName.MatchString(name) || strings.Trim(name, "0123456789") == "" || name == "latest" {
		return fmt.Errorf("name %q: %w", name, ErrBadName)
	}
	return nil
}

// FreezeHooks are the callbacks through which the volume's owner takes part in Queue.Freeze.
type FreezeHooks struct {
	// Sync returns once every write acknowledged to applications is committed. Nil means
	// Config.AwaitCommitted.
	Sync func(context.Context) error
	// Fixed is called once no further write can enter the snapshot. It must not wait for a write.
	// If it returns an error, no snapshot is taken. It may be nil.
	Fixed func() error
}

// Freeze takes a snapshot that contains every write acknowledged before the call. When Freeze
// returns, the snapshot is durable on the local disk and queued for upload. Freeze can fail with
// the errors of store.CanFreeze and CheckName.
func (q *Queue) Freeze(ctx context.Context, r Request, m FreezeHooks) (st Status, err error) {
	if r.Name != "" {
		if err := CheckName(r.Name); err != nil {
			return st, err
		}
	}
	if m.Sync == nil {
		m.Sync = q.cfg.AwaitCommitted
	}
	note, err := json.Marshal(r)
	if err != nil {
		return st, err
	}
	err = q.observe(ctx, "freeze", func(ctx context.Context, s *store.Store) error {
		if err := q.prepare(ctx, s, r); err != nil {
			return err
		}
		if err := m.Sync(ctx); err != nil {
			return err
		}
		f, err := q.cfg.Replica.Freeze(ctx, func() (l store.Label, err error) {
			if !r.Automatic { // eviction must continue during a revert
				if err := meta.CheckNotReverting(s.Get); err != nil {
					return l, err
				}
			}
			l = store.Label{Name: r.Name, Time: q.cfg.Upload.Now().UTC(), Expendable: r.Schedule != "", Note: note}
			if l.Name == "" {
				l.Name = q.nameAt(l)
			}
			if m.Fixed != nil {
				err = m.Fixed()
			}
			return l, err
		})
		if err == nil {
			st = newJob(f).status
			q.refresh(s)
			q.signal()
		}
		return err
	})
	return st, err
}

// nameAt returns the default snapshot name: the time, plus a counter for additional snapshots in
// the same second.
func (q *Queue) nameAt(l store.Label) string {
	q.mu.Lock()
	defer q.mu.Unlock()
	second := l.Time.Format("2006-01-02-150405")
	if second != q.second {
		q.second, q.inSecond = second, 0
	}
	for {
		name := second
		if q.inSecond++; q.inSecond > 1 {
			name = fmt.Sprint(second, "-", q.inSecond)
		}
		if q.find(name) == nil {
			return name
		}
	}
}

// Prepare does the slow work of Freeze in advance. It is for callers that block writes during
// Freeze.
func (q *Queue) Prepare(ctx context.Context) error {
	return q.withStore(ctx, func(ctx context.Context, s *store.Store) error { return q.prepare(ctx, s, Request{}) })
}

// prepare fetches the blocks that only peers have. Once the application overwrites such a block, no
// replica would have the version that the snapshot needs.
func (q *Queue) prepare(ctx context.Context, s *store.Store, r Request) error {
	for _, f := range slices.Backward(s.Freezer.Frozen()) { // automatic snapshots yield their slots to requested ones
		if !r.Automatic && len(s.Freezer.Frozen()) >= store.MaxFrozen && newJob(f).request.Automatic {
			f.Drop()
		}
	}
	if err := s.Freezer.CanFreeze(r.Name); err != nil || s.Filler.Complete() {
		return err
	}
	// An automatic snapshot exists to free disk space, possibly for these very blocks, and is
	// allowed to fail. It therefore does not fetch blocks that are already in the bucket.
	var stored pack.Position
	if r.Automatic {
		if newest, err := restore.Find(ctx, q.Catalogue(), 0); err == nil {
			stored = newest.Position
		}
	}
	for after := store.Cursor(nil); !s.Filler.Complete(); {
		wants, next, err := s.Filler.Missing(ctx, after, 64)
		for i := 0; i < len(wants) && err == nil; i++ {
			if last := wants[i].Last; cmp.Or(cmp.Compare(last.Epoch, stored.Epoch), cmp.Compare(last.Seq, stored.Seq)) > 0 {
				err = q.fill(ctx, s, wants[i])
			}
		}
		if err == nil && s.Counts().UnsavedBytes >= maxUnsaved {
			err = q.cfg.Replica.Checkpoint(ctx)
		}
		if err != nil {
			return fmt.Errorf("fetch the missing blocks of this replica: %w", err)
		}
		if after = next; after == nil {
			break
		}
	}
	return nil
}

const (
	// maxUnsaved is the number of bytes fetched between checkpoints. The seals of fetched blocks
	// stay in memory until the next checkpoint.
	maxUnsaved = 64 << 20
	// fetchTries limits the requests for a chunk that keeps changing or arrives in pieces.
	fetchTries = 100
)

func (q *Queue) fill(ctx context.Context, s *store.Store, w store.Want) error {
	if q.cfg.Cold != nil {
		safe, err := q.cfg.Cold.InOrigin(w)
		if w.Blocks = w.Blocks.Without(safe); err != nil || w.IsZero() {
			return err
		}
	}
	for range fetchTries {
		if err := q.fetch(ctx, w); err != nil {
			return err
		}
		// Data from a peer that is ahead is not accepted until the local store has caught up.
		if err := q.cfg.Replica.Still(ctx, func(*store.Store) error { return nil }); err != nil {
			return err
		}
		h, err := s.Evictor.Holding(w.Ino, w.Chunk)
		if err != nil {
			return err
		}
		if w.Blocks = w.Blocks.And(h.Absent); w.IsZero() {
			return nil
		}
	}
	return fmt.Errorf("%d blocks of inode %d are still missing after repeated fetches", w.Blocks.Count(), w.Ino)
}

// fetch fetches the wanted blocks into the live store.
func (q *Queue) fetch(ctx context.Context, w store.Want) error {
	for first, n := range w.Blocks.Runs() {
		if err := q.cfg.Replica.Fetch(ctx, w.Ino, w.Chunk, first, n); err != nil {
			return err
		}
	}
	return nil
}
