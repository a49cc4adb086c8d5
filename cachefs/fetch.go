package cachefs

import (
	"context"
	"errors"
	"fmt"
	"syscall"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/telemetry"
)

// missingBlocksError reports that blocks of a chunk cannot be read from the local store because
// they are absent or corrupt.
type missingBlocksError struct {
	id           chunkID
	first, count uint32
	at           *store.Extent // the unreadable blocks; nil if their seals are absent too
	cause        error
}

func wrapAbsent(id chunkID, first, count uint32, err error) error {
	if _, ok := errors.AsType[*store.AbsentError](err); !ok {
		return err
	}
	return &missingBlocksError{id: id, first: first, count: count, cause: err}
}

func (e *missingBlocksError) Error() string {
	return fmt.Sprintf("read inode %d chunk %d from block %d: %v", e.id.ino, e.id.index, e.first, e.cause)
}

func (e *missingBlocksError) Unwrap() error { return e.cause }

// Is makes the error match store.ErrCorrupt. Callers see the error only if there is no Source or
// the Source cannot provide the blocks either.
func (e *missingBlocksError) Is(target error) bool { return target == store.ErrCorrupt }

// maxFetchAttempts limits how often an operation is retried for the same missing blocks. Fetched
// blocks stay readable unless the disk is faulty, but the first attempt may leave them in memory.
const maxFetchAttempts = 4

// ErrFetchNeeded is returned to a Caller that has Misses, by an operation that needs blocks that are
// not on the local disk. The caller must call FS.Fetch and then repeat the operation.
var ErrFetchNeeded = errors.New("the operation needs blocks from a peer or the bucket")

// Misses tracks the blocks that one request has found missing, across repetitions of its operation.
// The zero value is ready for a new request.
type Misses struct {
	pending *missingBlocksError // the blocks to fetch next
	failure error               // why the last fetch failed
	tries   map[fetchedAt]int
}

type fetchedAt struct {
	id    chunkID
	first uint32
}

// Pending reports whether the operation has returned ErrFetchNeeded since the last FS.Fetch.
func (m *Misses) Pending() bool { return m.pending != nil }

// Fetch waits for the blocks that made an operation return ErrFetchNeeded. It holds no lock, and
// returns early if ctx is canceled or the FS is closed. If the fetch fails, the repeated operation
// returns the cause.
func (fs *FS) Fetch(ctx context.Context, caller *Caller) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(fs.fetches, cancel)()
	fs.fetchPending(ctx, caller.IO, caller.Misses)
}

func (fs *FS) fetchPending(ctx context.Context, io *telemetry.IO, m *Misses) {
	blocks := m.pending
	m.pending = nil
	if m.tries[fetchedAt{blocks.id, blocks.first}] == 1 { // later attempts insist on the store
		ctx = context.WithValue(ctx, acceptsPrefetchedKey{}, true)
	}
	m.failure = io.Fetch(ctx, int(blocks.count)*record.BlockSize, func(ctx context.Context) error {
		return fs.cfg.Source.Fetch(ctx, blocks.id.ino, blocks.id.index, blocks.first, blocks.count)
	})
}

// fetcher fetches the blocks that one operation is missing, and counts the attempts. After a fetch,
// the operation runs again; up to that point it has made no changes, or only idempotent ones. The
// operation must release all locks first, because fetching is slow and records must continue to be
// applied.
type fetcher struct {
	fs     *FS
	caller *Caller
	loaded []loadedBlock
	own    Misses // used if the caller has no Misses
	// settled is set once the operation has been repeated with no removal in progress.
	settled bool
}

// awaitSpace reports whether an operation that failed with err should be repeated, because a deleted
// file is returning its space. It waits for the next step of that removal.
func (f *fetcher) awaitSpace(err error) bool {
	if !errors.Is(err, syscall.ENOSPC) {
		return false
	}
	progress, ever := f.fs.reaper.freeing()
	if progress == nil { // a removal may have ended since the operation failed
		again := ever && !f.settled
		f.settled = true
		return again
	}
	f.settled = false
	select {
	case <-progress:
		return true
	case <-f.fs.fetches.Done():
		return false
	}
}

// fetch fetches the blocks that err reports as missing, or leaves that to a caller that has Misses.
// It returns nil if the operation should be retried, and otherwise the operation's error.
func (f *fetcher) fetch(err error) error {
	if block, ok := errors.AsType[*unloadedError](err); ok {
		f.loaded = append(f.loaded, f.fs.loadBlock(f.caller, block.id))
		return nil
	}
	blocks, ok := errors.AsType[*missingBlocksError](err)
	if !ok && f.awaitSpace(err) {
		return nil
	} else if f.fs.cfg.Source == nil || !ok {
		return err
	}
	m := f.caller.Misses
	if m == nil {
		m = &f.own
	}
	if m.failure != nil {
		return fetchError(err, m.failure)
	}
	at := fetchedAt{blocks.id, blocks.first}
	if m.tries == nil {
		m.tries = map[fetchedAt]int{}
	}
	if m.tries[at]++; m.tries[at] > maxFetchAttempts {
		return err
	}
	if m.pending = blocks; f.caller.Misses != nil {
		return ErrFetchNeeded
	}
	if f.fs.fetchPending(f.fs.fetches, f.caller.IO, m); m.failure != nil {
		return fetchError(err, m.failure)
	}
	return nil
}

// fetchError returns the error of an operation whose fetch failed. Its first errno is ENOSPC or EIO,
// so that an errno from the network, such as ECONNREFUSED, does not reach the application.
func fetchError(missing, cause error) error {
	errno := syscall.EIO
	if errors.Is(cause, syscall.ENOSPC) {
		errno = syscall.ENOSPC
	}
	return fmt.Errorf("%w: %w; cannot fetch the blocks from a peer or the bucket: %w", errno, missing, cause)
}
