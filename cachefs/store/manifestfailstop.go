package store

import (
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/remora-storage/remora/disk"
)

// manifestFailed stops the store after a failed update of Pebble's manifest.
func (db *metaDB) manifestFailed(err error) {
	_ = db.fail(fmt.Errorf("cannot write the metadata manifest; check the disk, then restart the pod "+
		"(no acknowledged write is lost): %w", err))
}

// manifestFailStop is a file system below Pebble that rejects all further changes once an update of
// Pebble's manifest has failed.
//
// Pebble calls Fatalf if it cannot write its MANIFEST, the marker file that names it, or their
// directory, because its in-memory state has then diverged from an unknown on-disk state. Here
// Fatalf returns instead (see pebbleLogger), Pebble propagates the error, and none of its later
// writes reach the disk. The files stay exactly as a crash would have left them, which the next
// Open can recover. Reads continue to work: the failed version was never installed, and the
// unflushed data is still in memory.
type manifestFailStop struct {
	disk.FS
	stop func(error) // called once, on the first failure

	mu     sync.Mutex
	failed error
	opened bool
}

// failedCreateDelay delays each attempt to create a file after a failure, so that Pebble's endless
// retries do not spin.
const failedCreateDelay = 100 * time.Millisecond

// failure returns whether Pebble has finished opening, and the first failed manifest update, if
// any.
func (l *manifestFailStop) failure() (opened bool, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.opened, l.failed
}

// open records that Pebble has finished opening.
func (l *manifestFailStop) open() {
	l.mu.Lock()
	l.opened = true
	l.mu.Unlock()
}

// isManifestFile reports whether name is a Pebble MANIFEST or marker file.
func isManifestFile(name string) bool {
	base := filepath.Base(name)
	return strings.HasPrefix(base, "MANIFEST-") || strings.HasPrefix(base, "marker.")
}

// change runs a call that modifies the disk, unless a manifest update has already failed. If last
// is true, the call is part of a manifest update, and its failure blocks all later changes.
func (l *manifestFailStop) change(last bool, call func() error) error {
	if _, err := l.failure(); err != nil {
		return err
	}
	err := call()
	if err == nil || !last {
		return err
	}
	l.mu.Lock()
	first := l.failed == nil
	if first {
		l.failed = err
	}
	l.mu.Unlock()
	if first {
		l.stop(err)
	}
	return err
}

func (l *manifestFailStop) file(name string, open func() (disk.File, error)) (f disk.File, err error) {
	if _, failed := l.failure(); failed != nil {
		time.Sleep(failedCreateDelay)
	}
	err = l.change(isManifestFile(name), func() (err error) {
		f, err = open()
		return err
	})
	if err != nil {
		return nil, err
	}
	return &manifestFailStopFile{File: f, fs: l, last: isManifestFile(name)}, nil
}

func (l *manifestFailStop) Create(name string, c disk.WriteCategory) (disk.File, error) {
	return l.file(name, func() (disk.File, error) { return l.FS.Create(name, c) })
}

func (l *manifestFailStop) OpenReadWrite(name string, c disk.WriteCategory, opts ...disk.OpenOption) (disk.File, error) {
	return l.file(name, func() (disk.File, error) { return l.FS.OpenReadWrite(name, c, opts...) })
}

func (l *manifestFailStop) ReuseForWrite(from, to string, c disk.WriteCategory) (disk.File, error) {
	return l.file(to, func() (disk.File, error) { return l.FS.ReuseForWrite(from, to, c) })
}

// OpenDir opens a directory for syncing. Every directory sync is treated as part of a manifest
// update.
func (l *manifestFailStop) OpenDir(name string) (disk.File, error) {
	f, err := l.FS.OpenDir(name)
	if err != nil {
		return nil, err
	}
	return &manifestFailStopFile{File: f, fs: l, last: true}, nil
}

func (l *manifestFailStop) Link(from, to string) error {
	return l.change(isManifestFile(to), func() error { return l.FS.Link(from, to) })
}

func (l *manifestFailStop) Rename(from, to string) error {
	return l.change(isManifestFile(to), func() error { return l.FS.Rename(from, to) })
}

// Remove deletes a file. A failure is not fatal, because Pebble only removes obsolete files.
func (l *manifestFailStop) Remove(name string) error {
	return l.change(false, func() error { return l.FS.Remove(name) })
}

func (l *manifestFailStop) MkdirAll(dir string, perm fs.FileMode) error {
	return l.change(false, func() error { return l.FS.MkdirAll(dir, perm) })
}

func (l *manifestFailStop) Unwrap() disk.FS { return l.FS }

type manifestFailStopFile struct {
	disk.File
	fs   *manifestFailStop
	last bool
}

func (f *manifestFailStopFile) Write(b []byte) (n int, err error) {
	err = f.fs.change(f.last, func() (err error) {
		n, err = f.File.Write(b)
		return err
	})
	return n, err
}

func (f *manifestFailStopFile) WriteAt(b []byte, off int64) (n int, err error) {
	err = f.fs.change(f.last, func() (err error) {
		n, err = f.File.WriteAt(b, off)
		return err
	})
	return n, err
}

func (f *manifestFailStopFile) Sync() error     { return f.fs.change(f.last, f.File.Sync) }
func (f *manifestFailStopFile) SyncData() error { return f.fs.change(f.last, f.File.SyncData) }

func (f *manifestFailStopFile) SyncTo(n int64) (full bool, err error) {
	err = f.fs.change(f.last, func() (err error) {
		full, err = f.File.SyncTo(n)
		return err
	})
	return full, err
}
