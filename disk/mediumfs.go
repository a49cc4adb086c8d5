package disk

import (
	"errors"
	"io"
	"sync"
)

// MediumFS wraps fs so that files opened for reading bypass the page cache (see Medium). onCached
// is called once for each file for which that is not possible, with the reason. It may be called
// concurrently.
func MediumFS(fs FS, onCached func(path, why string)) FS {
	return &mediumFS{FS: fs, onCached: onCached, spare: newSpare()}
}

type mediumFS struct {
	FS
	onCached func(path, why string)
	spare    *sync.Pool
}

// Open implements FS.
func (s *mediumFS) Open(name string, opts ...OpenOption) (File, error) {
	f, err := s.FS.Open(name, opts...)
	if err != nil {
		return nil, err
	}
	return &mediumFile{File: f, fs: s, name: name, medium: openMedium(f, s.spare)}, nil
}

// Unwrap implements FS.
func (s *mediumFS) Unwrap() FS { return s.FS }

type mediumFile struct {
	File
	fs       *mediumFS
	name     string
	medium   *Medium
	reported sync.Once

	mu  sync.Mutex
	pos int64
}

// ReadAt implements File.
func (f *mediumFile) ReadAt(b []byte, off int64) (int, error) {
	n, err := f.medium.ReadAt(b, off)
	if why := f.medium.Cached(); why != "" {
		f.reported.Do(func() { f.fs.onCached(f.name, why) })
	}
	return n, err
}

// Read implements File.
func (f *mediumFile) Read(b []byte) (int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	n, err := f.ReadAt(b, f.pos)
	f.pos += int64(n)
	if n > 0 && errors.Is(err, io.EOF) {
		err = nil
	}
	return n, err
}

// Prefetch implements File. It does nothing, because reads do not use the page cache.
func (f *mediumFile) Prefetch(int64, int64) error { return nil }

// Close implements File.
func (f *mediumFile) Close() error { return errors.Join(f.medium.Close(), f.File.Close()) }
