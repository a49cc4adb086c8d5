// Package failstop marks a disk as failed after its first failed sync.
package failstop

import (
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/remora-storage/remora/disk"
)

// FS is a file system on which one failed sync makes every later sync fail, for all files. A disk
// that could not flush its cache may have lost cached data of any file, while the kernel considers
// those pages clean. A later sync of another file would succeed without proving anything, so no
// checkpoint or acknowledgment may rely on it.
type FS struct {
	disk.FS
	mu       sync.Mutex
	ended    *sync.Cond // signaled when a sync finishes
	began    uint64     // number of syncs started
	inFlight map[uint64]bool
	failed   error
}

// New wraps a file system.
func New(fs disk.FS) *FS {
	s := &FS{FS: fs, inFlight: map[uint64]bool{}}
	s.ended = sync.NewCond(&s.mu)
	return s
}

// retryPause delays Create after a failure, because Pebble retries a failed flush immediately and
// forever.
const retryPause = 100 * time.Millisecond

// sync runs one sync call. It returns an error if this or any earlier sync has failed.
func (s *FS) sync(name string, sync func() error) error {
	s.mu.Lock()
	if s.failed != nil {
		defer s.mu.Unlock()
		return s.failed
	}
	s.began++
	n := s.began
	s.inFlight[n] = true
	s.mu.Unlock()
	err := sync()
	if err != nil && errors.Unwrap(err) == nil { // Pebble's files return a bare errno
		err = &os.PathError{Op: "sync", Path: name, Err: err}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.inFlight, n)
	s.ended.Broadcast()
	if err != nil && s.failed == nil {
		// Do not wrap err: its type, such as ENOSPC, applies only to this file.
		s.failed = fmt.Errorf("disk is marked as failed after a failed sync of %s: %s", name, err.Error())
		return err
	}
	return s.failed
}

// Settle waits for all syncs in progress and returns the first failure of any sync. A concurrent
// sync whose failure has not been noticed yet may have lost data that a later sync appeared to make
// durable.
func (s *FS) Settle() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for last := s.began; s.older(last); {
		s.ended.Wait()
	}
	return s.failed
}

// older reports whether any of the first n syncs is still running. s.mu must be held.
func (s *FS) older(n uint64) bool {
	for k := range s.inFlight {
		if k <= n {
			return true
		}
	}
	return false
}

// Failure returns the reason why the disk was marked as failed, or nil.
func (s *FS) Failure() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.failed
}

func (s *FS) wrap(name string, f disk.File, err error) (disk.File, error) {
	if err != nil {
		return nil, err
	}
	return &file{File: f, fs: s, name: name}, nil
}

// Create creates a file. After a failed sync, it returns an error instead.
func (s *FS) Create(name string, c vfs.DiskWriteCategory) (disk.File, error) {
	if err := s.Failure(); err != nil {
		time.Sleep(retryPause)
		return nil, &os.PathError{Op: "create", Path: name, Err: err}
	}
	f, err := s.FS.Create(name, c)
	return s.wrap(name, f, err)
}

func (s *FS) OpenReadWrite(name string, c vfs.DiskWriteCategory, opts ...vfs.OpenOption) (disk.File, error) {
	f, err := s.FS.OpenReadWrite(name, c, opts...)
	return s.wrap(name, f, err)
}

func (s *FS) ReuseForWrite(from, to string, c vfs.DiskWriteCategory) (disk.File, error) {
	f, err := s.FS.ReuseForWrite(from, to, c)
	return s.wrap(to, f, err)
}

func (s *FS) OpenDir(name string) (disk.File, error) {
	f, err := s.FS.OpenDir(name)
	return s.wrap(name, f, err)
}

func (s *FS) Unwrap() disk.FS { return s.FS }

type file struct {
	disk.File
	fs   *FS
	name string
}

func (f *file) Sync() error     { return f.fs.sync(f.name, f.File.Sync) }
func (f *file) SyncData() error { return f.fs.sync(f.name, f.File.SyncData) }

// SyncRange implements disk.SyncRange.
func (f *file) SyncRange(off, n int64) error {
	return f.fs.sync(f.name, func() error { return disk.SyncRange(f.File, off, n) })
}

// SyncTo starts writeback of the first n bytes, and reports whether it performed a full sync. A
// failure counts as a failed sync.
func (f *file) SyncTo(n int64) (full bool, err error) {
	err = f.fs.sync(f.name, func() (err error) {
		full, err = f.File.SyncTo(n)
		return err
	})
	return full, err
}

// Unwrap returns the underlying file, for disk.Medium.
func (f *file) Unwrap() disk.File { return f.File }

func (f *file) PunchHole(off, n int64) error { return disk.PunchHole(f.File, off, n) }
