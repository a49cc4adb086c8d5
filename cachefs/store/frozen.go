package store

import (
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"
)

// MaxFrozen states are kept at a time.
const MaxFrozen = 4

var (
	// ErrTooManyFrozen: there are MaxFrozen already.
	ErrTooManyFrozen = errors.New("too many snapshots are waiting to be uploaded")
	// ErrFrozenExists: one has that name.
	ErrFrozenExists = errors.New("a snapshot with this name is already waiting to be uploaded")
	// ErrDropped: the frozen state is not there any more.
	ErrDropped = errors.New("snapshot was removed from the local disk")
)

// Label is what a frozen state is for.
type Label struct {
	Name       string          `json:"name"`
	Time       time.Time       `json:"time"`
	Expendable bool            `json:"expendable,omitempty"` // it goes first when space is short
	Note       json.RawMessage `json:"note,omitempty"`       // the caller's own
}

// Frozen is the store as it was at one checkpoint, kept while the store goes on:
//
//  1. Freeze links Pebble's files into a directory of its own. Content stays where it is.
//  2. Before Apply overwrites or punches a block of that moment, the block is in the state's undo log, and
//     that is synced. So replay finds the old block in one place or the other.
//  3. A blob that is freed is not copied. The undo log names its slot, and Reclaim passes that over.
//  4. Drop removes the directory and gives the slots back.
//
// The live state never depends on a frozen one. Whatever goes wrong with that, it is dropped, and Apply goes
// on. A program that knows nothing of frozen states may run the store: what it overwrites is then lacking.
type Frozen struct {
	frozenHeader
	s    *Store
	dir  string
	undo *undoLog

	ending sync.Once
	cause  error // set before done is closed
	done   chan struct{}

	mu    sync.Mutex
	users int
	state *FrozenState // nil: not opened
}

// frozenStates are those of a store.
type frozenStates struct {
	list       atomic.Pointer[[]*Frozen] // the oldest first; replaced under mu
	last       int                       // number of a directory; guarded by Store.applyMu
	unreadable map[string]error          // by directory, as Open found them

	mu     sync.Mutex // above arena.mu
	parked []uint32   // slots that are free but for a frozen state
}

// Frozen returns the frozen states, the oldest first. The caller does not change the slice.
func (s *Store) Frozen() []*Frozen { return s.frozen.load() }

func (all *frozenStates) load() []*Frozen {
	if list := all.list.Load(); list != nil {
		return *list
	}
	return nil
}

// CanFreeze returns ErrTooManyFrozen, ErrFrozenExists or nil.
func (s *Store) CanFreeze(name string) error {
	all := s.Frozen()
	if slices.ContainsFunc(all, func(f *Frozen) bool { return f.Name == name }) {
		return fmt.Errorf("%s: %w; choose another name", name, ErrFrozenExists)
	}
	if len(all) >= MaxFrozen {
		return fmt.Errorf("%w (the limit is %d); retry when %s has been uploaded, or delete one of them",
			ErrTooManyFrozen, MaxFrozen, all[0].Name)
	}
	return nil
}

// Freeze keeps the state, durably. The caller has made a checkpoint durable, and applied nothing since.
func (s *Store) Freeze(l Label) (*Frozen, error) {
	s.applyMu.Lock()
	defer s.applyMu.Unlock()
	if err := errors.Join(s.failure(), s.CanFreeze(l.Name)); err != nil {
		return nil, err
	}
	s.frozen.last++
	f := s.newFrozen(s.frozen.last)
	f.frozenHeader = frozenHeader{Label: l, Index: s.position.Index, Change: lastChange(s.position.Acceptance)}
	var err error
	if f.LastBlob, err = s.db.lastBlob(); err == nil {
		err = f.create()
	}
	if err != nil {
		f.Drop()
		return nil, fmt.Errorf("create local snapshot in %s: %w", f.dir, err)
	}
	s.frozen.add(f)
	return f, nil
}

func (s *Store) newFrozen(number int) *Frozen {
	return &Frozen{s: s, dir: filepath.Join(s.cfg.Dir, frozenDir, strconv.Itoa(number)), undo: newUndoLog(),
		done: make(chan struct{})}
}

func (all *frozenStates) add(f *Frozen) {
	all.mu.Lock()
	defer all.mu.Unlock()
	all.list.Store(new(append(slices.Clone(all.load()), f)))
}

// Dir is its directory.
func (f *Frozen) Dir() string { return f.dir }

// Done is closed when it is dropped.
func (f *Frozen) Done() <-chan struct{} { return f.done }

// Err is nil until then, and afterwards an ErrDropped that says why.
func (f *Frozen) Err() error {
	select {
	case <-f.done:
		return f.cause
	default:
		return nil
	}
}

// Drop removes a state that has served its purpose.
func (f *Frozen) Drop() { f.drop(ErrDropped) }

// GiveUp removes one that has not, and logs why.
func (f *Frozen) Abort(why error) {
	if f.drop(fmt.Errorf("%w: %w", ErrDropped, why)) {
		f.s.cfg.Logger.Error(abortedMessage, "snapshot", f.Name, "err", why)
	}
}

const abortedMessage = "snapshot aborted before its upload completed; the volume is not affected"

// drop tells the readers, then the disk, and last Apply. It does not need applyMu, whose holder may be
// waiting for the space.
func (f *Frozen) drop(cause error) (first bool) {
	f.ending.Do(func() {
		first, f.cause = true, cause
		f.mu.Lock()
		f.users++
		f.mu.Unlock()
		close(f.done)
		f.warn(f.removeHeader())
		f.s.frozen.unlist(f, f.s.arena)
	})
	if first {
		f.warn(errors.Join(f.undo.close(), ignoreMissing(f.s.cfg.FS.Remove(filepath.Join(f.dir, undoFile)))))
		f.leave()
	}
	return first
}

func (f *Frozen) warn(err error) {
	if err != nil {
		f.s.cfg.Logger.Warn("cannot remove local snapshot files; they will be removed at the next start",
			"dir", f.dir, "err", err)
	}
}

// Use calls read with the state, or returns ErrDropped. Many may at once, and none when the store is closed.
func (f *Frozen) Use(read func(*FrozenState) error) error {
	state, err := f.enter()
	if err != nil {
		return err
	}
	defer f.leave()
	return read(state)
}

func (f *Frozen) enter() (_ *FrozenState, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err = f.Err(); err == nil && f.state == nil {
		f.state, err = f.open()
	}
	if err == nil {
		f.users++
	}
	return f.state, err
}

// leave has the last user of a dropped state remove its metadata: Pebble takes a missing file for fatal.
func (f *Frozen) leave() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.users--; f.users == 0 && f.Err() != nil {
		f.warn(errors.Join(f.state.close(), f.s.cfg.FS.RemoveAll(f.dir)))
	}
}

// closeFrozen gives back the files of all frozen states, and leaves them on the disk.
func (all *frozenStates) close() (err error) {
	for _, f := range all.load() {
		err = errors.Join(err, f.undo.close(), f.state.close())
	}
	return err
}
