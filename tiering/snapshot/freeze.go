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

	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/restore"
)

// Request says what snapshot is made. It is kept on the disk with the frozen state.
type Request struct {
	Name      string `json:"-"`                   // "": the time in UTC
	Schedule  string `json:"schedule,omitempty"`  // that has asked for it
	Automatic bool   `json:"automatic,omitempty"` // see pack.Snapshot; it gets one attempt
	Full      bool   `json:"full,omitempty"`      // it builds on nothing that the bucket has
	Keep      int    `json:"keep,omitempty"`      // see catalogue.Client.Prune
	Class     string `json:"class,omitempty"`     // of the volume
	Size      int64  `json:"size,omitempty"`      // of the volume, bytes
}

// ErrBadName: a snapshot cannot be called so.
var ErrBadName = errors.New("must be at most 253 characters of a-z, 0-9, '.' and '-', must start with a letter " +
	"or digit, and must not be a number or latest (example: before-upgrade)")

var validName = regexp.MustCompile(`^[a-z0-9][a-z0-9.-]{0,252}$`)

// CheckName returns ErrBadName or nil. Digits alone are a snapshot's number, and latest is the newest state.
func CheckName(name string) error {
	if !validName.MatchString(name) || strings.Trim(name, "0123456789") == "" || name == "latest" {
		return fmt.Errorf("name %q: %w", name, ErrBadName)
	}
	return nil
}

// Moment is how the volume's owner takes part in Freeze.
type FreezeHooks struct {
	// Sync returns when all that programs have been answered is committed.
	Sync func(context.Context) error
	// Fixed is called when nothing more can get into the snapshot, and must not wait for a write. With its
	// error there is no snapshot. It may be nil.
	Fixed func() error
}

// Freeze takes a snapshot with everything that was answered before the call. It is durable on this disk when
// Freeze returns, and waits for its upload. The errors of store.CanFreeze and CheckName refuse it.
func (q *Queue) Freeze(ctx context.Context, r Request, m FreezeHooks) (st Status, err error) {
	if r.Name != "" {
		if err := CheckName(r.Name); err != nil {
			return st, err
		}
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

// nameAt is the time, with a count for further snapshots of the same second.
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

// Prepare does beforehand what may take long in Freeze, for who holds writes meanwhile.
func (q *Queue) Prepare(ctx context.Context) error {
	return q.withStore(ctx, func(ctx context.Context, s *store.Store) error { return q.prepare(ctx, s, Request{}) })
}

// prepare fetches what only peers have: once that is overwritten, nobody has it.
func (q *Queue) prepare(ctx context.Context, s *store.Store, r Request) error {
	for _, f := range slices.Backward(s.Frozen()) { // an automatic one takes nobody's place
		if !r.Automatic && len(s.Frozen()) >= store.MaxFrozen && newJob(f).request.Automatic {
			f.Drop()
		}
	}
	if err := s.CanFreeze(r.Name); err != nil || s.Complete() {
		return err
	}
	// An automatic one is to make room, maybe for that very content, and may fail: what is in the bucket stays.
	var stored pack.Position
	if r.Automatic {
		if newest, err := restore.Find(ctx, q.Catalogue(), 0); err == nil {
			stored = newest.Position
		}
	}
	for after := store.Cursor(nil); !s.Complete(); {
		wants, next, err := s.Missing(ctx, after, 64)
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
	// maxUnsaved bytes are fetched between two checkpoints: their seals are in memory until then.
	maxUnsaved = 64 << 20
	// fetchTries bounds how often a chunk is asked for that changes, or comes in parts.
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
		// A peer that is ahead brings nothing until the store has caught up.
		if err := q.cfg.Replica.Still(ctx, func(*store.Store) error { return nil }); err != nil {
			return err
		}
		h, err := s.Holding(w.Ino, w.Chunk)
		if err != nil {
			return err
		}
		if w.Blocks = w.Blocks.And(h.Absent); w.IsZero() {
			return nil
		}
	}
	return fmt.Errorf("%d blocks of inode %d are still missing after repeated fetches", w.Blocks.Count(), w.Ino)
}

// fetch brings blocks into the live state.
func (q *Queue) fetch(ctx context.Context, w store.Want) error {
	for first, n := range w.Blocks.Runs() {
		if err := q.cfg.Replica.Fetch(ctx, w.Ino, w.Chunk, first, n); err != nil {
			return err
		}
	}
	return nil
}
