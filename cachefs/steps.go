package cachefs

import (
	"context"
	"sync/atomic"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
)

// A long operation is one whose work grows with a file, such as a truncation. It runs in steps:
//
//  1. It claims the file, by waiting for any other long operation on that file.
//  2. Each step scans a bounded number of keys, or appends one bounded record.
//  3. Between steps, it releases FS.changeMu. Other files can then change, and so can the file's
//     names and attributes, but changes to its data wait.
//  4. It waits for the store to apply its earlier records, so that it never fills the log's backlog.

const (
	// chunksPerRecord is the maximum number of chunks that one step frees.
	chunksPerRecord = 512
	// stepWindow is the work, in records, block operations and KiB of attributes, that steps may do before
	// they wait for the preceding window to be applied. Two windows must stay below the backlog at which a
	// slow store makes all writers wait (see replayBudget in internal/replication/apply).
	stepWindow = 1024
	// scanStepBytes is how much one step may scan. A key counts as at least scanKeyBytes.
	scanStepBytes = 1 << 20
	scanKeyBytes  = 1 << 10
	scanSeekBytes = 8 << 10
)

// steps is the state of a volume's long operations. It is guarded by FS.changeMu.
type steps struct {
	// claimed holds the files whose operation is between two steps. The channel is closed when the
	// next step begins.
	claimed map[meta.Ino]chan struct{}
	work    int           // of the current window
	last    record.Seq    // the end of the preceding window
	awaited atomic.Uint64 // the end of the window before that; needs no lock
}

// commitStep commits a change that frees data.
func (c *change) commitStep(response []byte) error {
	work := 1 + len(c.rec.Ops) + len(c.rec.Muts)/8 + int((c.fs.xattrs.bytes-min(c.xattrBytes, c.fs.xattrs.bytes))/scanKeyBytes)
	if err := c.commit(response); err != nil {
		return err
	}
	if s := &c.fs.steps; s.work+work < stepWindow {
		s.work += work
	} else {
		s.awaited.Store(uint64(s.last))
		s.work, s.last = 0, c.fs.seq
	}
	return nil
}

// applyWaiter is a Log that can wait until the State has the records up to seq. AwaitApplied
// returns ENOSPC if a full disk prevents that. The caller must not hold any lock.
type applyWaiter interface {
	AwaitApplied(ctx context.Context, seq record.Seq) error
}

// paceSteps waits until another step may append a record. The caller must not hold any lock.
func (fs *FS) paceSteps() error {
	log, ok := fs.cfg.Log.(applyWaiter)
	if seq := fs.steps.awaited.Load(); ok && seq != 0 {
		return log.AwaitApplied(fs.fetches, record.Seq(seq))
	}
	return nil
}

// yield releases fs.changeMu between two steps. It fails once the FS is closed.
func (fs *FS) yield() error {
	fs.changeMu.Unlock()
	defer fs.changeMu.Lock()
	fs.reaper.reportProgress()
	if err := fs.paceSteps(); err != nil {
		return err
	}
	return fs.fetches.Err()
}

// yieldFile is like yield, and keeps the claim on a file. The caller must read the inode again.
func (fs *FS) yieldFile(ino meta.Ino) error {
	resumed := make(chan struct{})
	fs.steps.claimed[ino] = resumed
	defer close(resumed)
	defer delete(fs.steps.claimed, ino)
	return fs.yield()
}

// awaitUnclaimed waits until no long operation is running on a file. fs.changeMu must be held, and
// is released meanwhile.
func (fs *FS) awaitUnclaimed(ino meta.Ino) {
	for resumed := fs.steps.claimed[ino]; resumed != nil; resumed = fs.steps.claimed[ino] {
		fs.changeMu.Unlock()
		<-resumed
		fs.changeMu.Lock()
	}
}

// claim must precede each change to a file's data. It waits for a long operation on the file, and
// finishes an interrupted truncation, so that old data cannot reappear. fs.changeMu must be held,
// and is released meanwhile if claimWaits is true.
func (fs *FS) claim(ino meta.Ino) error {
	fs.awaitUnclaimed(ino)
	if _, ok := fs.unfinished[ino]; !ok {
		return nil
	}
	return fs.free(ino, false)
}

// claimWaits reports whether claim has anything to do. fs.changeMu must be held.
func (fs *FS) claimWaits(ino meta.Ino) bool {
	_, unfinished := fs.unfinished[ino]
	return unfinished || fs.steps.claimed[ino] != nil
}

// scanner scans key ranges of any size. After each scanStepBytes, it calls pause, which releases
// the caller's lock for a while. Keys can change during a pause.
type scanner struct {
	view  *view
	pause func() error
	bytes int
}

// fileScanner returns a scanner for a caller that holds fs.changeMu and has claimed a file.
func (fs *FS) fileScanner(ino meta.Ino) *scanner {
	return &scanner{view: &fs.view, pause: func() error { return fs.yieldFile(ino) }}
}

// readScanner returns a scanner for a caller that holds fs.mu for reading.
func (fs *FS) readScanner() *scanner {
	return &scanner{view: &fs.view, pause: func() error {
		fs.mu.RUnlock() // a waiting change goes first
		fs.mu.RLock()
		return nil
	}}
}

// scan is like view.scan.
func (s *scanner) scan(lower, upper []byte, visit func(key, value []byte) (bool, error)) error {
	for lower != nil {
		if s.bytes += scanSeekBytes; s.bytes >= scanStepBytes {
			if err := s.pause(); err != nil {
				return err
			}
			s.bytes = 0
		}
		from := lower
		lower = nil
		err := s.view.scan(from, upper, func(key, value []byte) (bool, error) {
			more, err := visit(key, value)
			if s.bytes += max(len(value), scanKeyBytes); more && s.bytes >= scanStepBytes {
				lower, more = successor(key), false
			}
			return more, err
		})
		if err != nil {
			return err
		}
	}
	return nil
}
