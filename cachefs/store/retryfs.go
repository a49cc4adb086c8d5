package store

import (
	"io/fs"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/remora-storage/remora/disk"
)

// retryInterval is the delay between retries of a call that failed because the disk was full.
const retryInterval = 20 * time.Millisecond

// retryFS is a file system that retries calls until a full disk has free space again. Failing is
// not an option: applied records are already acknowledged, and Pebble treats a failed MANIFEST
// write as fatal. Retrying is safe, because a write that fails with ENOSPC has changed nothing
// beyond the bytes that it reports as written.
//
// Syncs are never retried, because a second sync may succeed without persisting the data. All other
// errors are returned unchanged. Retries are enabled only between open and close.
type retryFS struct {
	disk.FS
	logger *slog.Logger
	onFull func() // may be nil

	waiting atomic.Int32
	mu      sync.Mutex
	waits   chan struct{} // nil before open; closed by close to stop all retries
}

func (p *retryFS) open() {
	p.mu.Lock()
	p.waits = make(chan struct{})
	p.mu.Unlock()
}

// close unblocks writers that are retrying after ENOSPC.
func (p *retryFS) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.waits != nil && !p.closed() {
		close(p.waits)
	}
}

// closed reports whether close was called. p.mu must be held.
func (p *retryFS) closed() bool {
	select {
	case <-p.waits:
		return true
	default:
		return false
	}
}

// stalled reports whether any call is waiting for free space.
func (p *retryFS) stalled() bool { return p.waiting.Load() > 0 }

func isNoSpace(err error) bool { return disk.IsNoSpace(err) }

// try calls op until it returns something other than a disk-full error.
func (p *retryFS) try(op func() error) error {
	err := op()
	if !isNoSpace(err) {
		return err
	}
	p.mu.Lock()
	waits := p.waits
	p.mu.Unlock()
	if waits == nil {
		return err
	}
	if p.waiting.Add(1) == 1 {
		p.logger.Warn("disk is full; changes wait for space to be freed", "err", err)
	}
	if p.onFull != nil {
		p.onFull()
	}
	defer p.waiting.Add(-1)
	timer := time.NewTicker(retryInterval)
	defer timer.Stop()
	for isNoSpace(err) {
		select {
		case <-waits:
			return err
		case <-timer.C:
			err = op()
		}
	}
	return err
}

func (p *retryFS) file(open func() (disk.File, error)) (disk.File, error) {
	var f disk.File
	err := p.try(func() (err error) {
		f, err = open()
		return err
	})
	if err != nil {
		return nil, err
	}
	return &retryFile{f, p}, nil
}

func (p *retryFS) Create(name string, c disk.WriteCategory) (disk.File, error) {
	return p.file(func() (disk.File, error) { return p.FS.Create(name, c) })
}

func (p *retryFS) OpenReadWrite(name string, c disk.WriteCategory, opts ...disk.OpenOption) (disk.File, error) {
	return p.file(func() (disk.File, error) { return p.FS.OpenReadWrite(name, c, opts...) })
}

func (p *retryFS) ReuseForWrite(from, to string, c disk.WriteCategory) (disk.File, error) {
	return p.file(func() (disk.File, error) { return p.FS.ReuseForWrite(from, to, c) })
}

func (p *retryFS) Link(from, to string) error {
	return p.try(func() error { return p.FS.Link(from, to) })
}

func (p *retryFS) Rename(from, to string) error {
	return p.try(func() error { return p.FS.Rename(from, to) })
}

func (p *retryFS) MkdirAll(dir string, perm fs.FileMode) error {
	return p.try(func() error { return p.FS.MkdirAll(dir, perm) })
}

func (p *retryFS) Unwrap() disk.FS { return p.FS }

// retryFile is a file of a retryFS. Its writes wait for free space.
type retryFile struct {
	disk.File
	disk *retryFS
}

func (f *retryFile) Write(b []byte) (int, error) {
	done := 0
	err := f.disk.try(func() error {
		n, err := f.File.Write(b[done:])
		done += n
		return err
	})
	return done, err
}

func (f *retryFile) WriteAt(b []byte, off int64) (int, error) {
	done := 0
	err := f.disk.try(func() error {
		n, err := f.File.WriteAt(b[done:], off+int64(done))
		done += n
		return err
	})
	return done, err
}

// Unwrap returns the underlying file, for disk.Medium.
func (f *retryFile) Unwrap() disk.File { return f.File }

// WithoutRetries returns the same file, but with writes that fail when the disk is full.
func (f *retryFile) WithoutRetries() disk.File { return f.File }

func (f *retryFile) PunchHole(off, n int64) error {
	return f.disk.try(func() error { return disk.PunchHole(f.File, off, n) })
}

// Stalled reports whether a write of the store is waiting for free disk space.
func (s *Store) Stalled() bool { return s.db.disk.stalled() }

// Release makes the writes that are waiting for free space fail, which stops the store. Call it
// before Close.
func (s *Store) Release() { s.db.disk.close() }
