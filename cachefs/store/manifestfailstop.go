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

// listFailed stops the store.
func (db *metaDB) manifestFailed(err error) {
	_ = db.fail(fmt.Errorf("cannot write the metadata manifest; check the disk, then restart the pod "+
		"(no acknowledged write is lost): %w", err))
}

// lastStop is the FS below Pebble on which a failed change of its list of files is the last change of all. Pebble ends the process when it
// cannot write its MANIFEST, the marker that names it, or their directory, because it does not know then what is there, and has
// changed its own mind already. Here its Fatalf returns instead (see quiet), Pebble goes back with the error, and nothing that it does
// from then on reaches the disk: the files stay as the failed call left them, which is what the death of the process would leave, and
// the next Open knows how to read. Reads go on: the version that was not installed is not read, and what it should have flushed is
// still in memory.
type manifestFailStop struct {
	disk.FS
	stop func(error) // called once

	mu     sync.Mutex
	failed error
	opened bool
}

// brake is how long a caller that tries for ever is kept from its next try.
const failedCreateDelay = 100 * time.Millisecond

// failure is whether Open was done, and the first failed change.
func (l *manifestFailStop) failure() (opened bool, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.opened, l.failed
}

// open is called when Pebble's Open is done.
func (l *manifestFailStop) open() {
	l.mu.Lock()
	l.opened = true
	l.mu.Unlock()
}

// listed tells whether a name is one that Pebble cannot do without.
func isManifestFile(name string) bool {
	base := filepath.Base(name)
	return strings.HasPrefix(base, "MANIFEST-") || strings.HasPrefix(base, "marker.")
}

// change runs a call that changes something.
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

// OpenDir is for the sync of names, which the list of files needs, whichever they are.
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

// Remove fails for what is no longer needed only.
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
