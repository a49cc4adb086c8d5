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

	"github.com/remora-storage/remora/cachefs/store/internal/sealfile"
)

// MaxFrozen is the maximum number of frozen states per store.
const MaxFrozen = 4

var (
	// ErrTooManyFrozen means that the store already has MaxFrozen frozen states.
	ErrTooManyFrozen = errors.New("too many snapshots are waiting to be uploaded")
	// ErrFrozenExists means that a frozen state with the same name exists.
	ErrFrozenExists = errors.New("a snapshot with this name is already waiting to be uploaded")
	// ErrDropped means that the frozen state has been removed.
	ErrDropped = errors.New("snapshot was removed from the local disk")
)

// Label identifies the snapshot for which a state was frozen.
type Label struct {
	Name       string          `json:"name"`
	Time       time.Time       `json:"time"`
	Expendable bool            `json:"expendable,omitempty"` // dropped first when the disk is full
	Note       json.RawMessage `json:"note,omitempty"`       // opaque data of the caller
}

// Frozen is a point-in-time image of the store at one checkpoint, which is preserved while the live
// store keeps changing:
//
//  1. Freeze hard-links Pebble's files into a separate directory. File data is not copied, and the
//     seal file does not change while the image exists.
//  2. Before Apply overwrites or punches a block that the image needs, it syncs the old block to
//     the image's undo log. After a crash, the old block is therefore in either the arena or the
//     undo log.
//  3. A freed blob is not copied. The undo log records its slot, and Reclaim does not reuse that
//     slot.
//  4. Drop removes the directory and releases the slots.
//
// The live store never depends on a frozen state. On any error, the frozen state is dropped and
// Apply continues. An older binary that ignores frozen states can still run the store; the blocks
// that it overwrites are then missing from the image.
type Frozen struct {
	frozenHeader
	s    *Store
	dir  string
	undo *undoLog
	// undoComplete means that the store has been open since the freeze, so the undo log lists every
	// block that a record has changed. Otherwise, an older binary may have run the store.
	undoComplete bool

	ending sync.Once
	cause  error // set before done is closed
	done   chan struct{}

	mu    sync.Mutex
	users int
	state *FrozenState // opened on first use
}

// frozenStates holds the frozen states of a store and the arena slots that they keep in use.
type frozenStates struct {
	list       atomic.Pointer[[]*Frozen] // oldest first; replaced while mu is held
	last       int                       // highest directory number so far; guarded by Store.applyMu
	unreadable map[string]error          // errors of the states that Open could not load, by directory

	mu     sync.Mutex // taken before arena.mu
	parked []uint32   // slots that the live store has freed but a frozen state still needs
}

// Freezer is the part of a Store that keeps its frozen states.
type Freezer struct {
	*Store
	frozen frozenStates
}

// Frozen returns the frozen states, oldest first. The caller must not modify the slice.
func (s *Freezer) Frozen() []*Frozen { return s.frozen.load() }

func (all *frozenStates) load() []*Frozen {
	if list := all.list.Load(); list != nil {
		return *list
	}
	return nil
}

// CanFreeze checks whether a state with this name can be frozen. It returns nil, or an error that
// wraps ErrTooManyFrozen or ErrFrozenExists.
func (s *Freezer) CanFreeze(name string) error {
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

// Freeze durably preserves the current state. The caller must have persisted a checkpoint and
// applied nothing since.
func (s *Freezer) Freeze(l Label) (*Frozen, error) {
	s.applyMu.Lock()
	defer s.applyMu.Unlock()
	if err := errors.Join(s.failure(), s.CanFreeze(l.Name)); err != nil {
		return nil, err
	}
	s.frozen.last++
	f := s.newFrozen(s.frozen.last)
	f.frozenHeader = frozenHeader{Label: l, Index: s.position.Index, Change: lastChange(s.position.Acceptance)}
	f.undoComplete = f.Index >= s.opened // preserve skips the entries up to s.opened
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

func (s *Freezer) newFrozen(number int) *Frozen {
	return &Frozen{s: s.Store, dir: filepath.Join(s.cfg.Dir, frozenDir, strconv.Itoa(number)), undo: newUndoLog(),
		done: make(chan struct{})}
}

func (all *frozenStates) add(f *Frozen) {
	all.mu.Lock()
	defer all.mu.Unlock()
	all.list.Store(new(append(slices.Clone(all.load()), f)))
}

// Dir returns the directory of the frozen state.
func (f *Frozen) Dir() string { return f.dir }

// Done returns a channel that is closed when the frozen state is dropped.
func (f *Frozen) Done() <-chan struct{} { return f.done }

// Err returns nil while the frozen state exists. After it is dropped, Err returns an error that
// wraps ErrDropped and the reason.
func (f *Frozen) Err() error {
	select {
	case <-f.done:
		return f.cause
	default:
		return nil
	}
}

// Drop removes a frozen state that is no longer needed.
func (f *Frozen) Drop() { f.drop(ErrDropped) }

// Abort removes a frozen state whose snapshot has not been uploaded, and logs the reason.
func (f *Frozen) Abort(why error) {
	if f.drop(fmt.Errorf("%w: %w", ErrDropped, why)) {
		f.s.cfg.Logger.Error(abortedMessage, "snapshot", f.Name, "err", why)
	}
}

const abortedMessage = "snapshot aborted before its upload completed; the volume is not affected"

// drop removes the frozen state. It first notifies readers, then deletes the header on disk, and
// finally stops Apply from preserving blocks. It does not take applyMu, because the holder of that
// lock may be waiting for the space that drop frees.
func (f *Frozen) drop(cause error) (first bool) {
	f.ending.Do(func() {
		first, f.cause = true, cause
		f.mu.Lock()
		f.users++
		f.mu.Unlock()
		close(f.done)
		f.warn(f.removeHeader())
		f.s.Freezer.frozen.unlist(f, f.s.arena)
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

// Use calls read with the opened state, or returns ErrDropped. It may be called concurrently, but
// not after the store is closed.
func (f *Frozen) Use(read func(*FrozenState) error) error {
	state, err := f.enter()
	if err != nil {
		return err
	}
	defer f.leave()
	if err = read(state); errors.Is(err, sealfile.ErrMismatch) && f.Err() != nil {
		return f.Err() // the seal file changes again once the state is dropped
	}
	return err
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

// leave releases one use of the state. Only the last user of a dropped state removes its metadata,
// because Pebble treats a missing file as fatal.
func (f *Frozen) leave() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.users--; f.users == 0 && f.Err() != nil {
		f.warn(errors.Join(f.state.close(), f.s.cfg.FS.RemoveAll(f.dir)))
	}
}

// close closes the files of all frozen states without deleting them.
func (all *frozenStates) close() (err error) {
	for _, f := range all.load() {
		err = errors.Join(err, f.undo.close(), f.state.close())
	}
	return err
}
