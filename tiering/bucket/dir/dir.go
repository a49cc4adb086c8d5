// Package dir implements bucket.Endpoint on a directory. FORMAT.md describes the files.
//
// A write survives a power cut once it has returned, and no request sees it earlier:
//
//  1. The object is written to a temporary file, which is synced.
//  2. Under the key's lock, the condition is checked, the file is renamed, and its directory is synced.
//  3. Reads open the file under the same lock.
//  4. A previous process may have stopped between a rename and its sync. Each directory is therefore
//     synced before its first use.
//
// After a failed sync of a directory, all requests fail, because the visible state may not be durable.
// They also do after the loss of the mount, because only a restarted container gets the new one.
package dir

import (
	"bufio"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"hash/crc32"
	"hash/maphash"
	"io"
	"io/fs"
	"path"
	"regexp"
	"sync"
	"syscall"

	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/tiering/bucket"
)

const (
	objectsDir = "objects"
	tempDir    = "tmp"
	lockFile   = "lock"
	// suffix ends the name of each object's file. No key contains it, so a key can be the prefix of another.
	suffix = "+"
)

// ErrInvalidKey means that a key cannot be stored as a file.
var ErrInvalidKey = errors.New("invalid object key; allowed: up to 1024 letters, digits and -._/ that form a relative path")

// Store is a bucket in a directory. It is safe for concurrent use.
type Store struct {
	fs   disk.FS
	root string
	lock io.Closer

	seed    maphash.Seed
	keys    [256]sync.Mutex
	settled sync.Map // directories that this process has synced, with all their parents

	fail    sync.Once
	failure error
	failed  chan struct{}
}

// Open locks the directory root, which must exist, and removes unfinished uploads.
func Open(fs disk.FS, root string) (*Store, error) {
	s := &Store{fs: fs, root: path.Clean(root), seed: maphash.MakeSeed(), failed: make(chan struct{})}
	if _, err := fs.Stat(s.root); err != nil {
		return nil, fmt.Errorf("%w; create the directory, or mount its volume", err)
	}
	var err error
	if s.lock, err = fs.Lock(path.Join(s.root, lockFile)); err != nil {
		return nil, fmt.Errorf("lock %s: %w; only one server may use a directory, and it needs write permission", s.root, err)
	}
	temp := path.Join(s.root, tempDir)
	err = errors.Join(fs.MkdirAll(temp, 0o770), fs.MkdirAll(path.Join(s.root, objectsDir), 0o770), disk.SyncDir(fs, s.root))
	unfinished, errList := fs.List(temp)
	for _, name := range unfinished {
		err = errors.Join(err, fs.Remove(path.Join(temp, name)))
	}
	if err = errors.Join(err, errList); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

// Close unlocks the directory. No request may be in progress.
func (s *Store) Close() error { return s.lock.Close() }

// Failed returns a channel that is closed after a failed sync or the loss of the mount.
func (s *Store) Failed() <-chan struct{} { return s.failed }

// Err returns why the channel of Failed was closed, or nil.
func (s *Store) Err() error {
	select {
	case <-s.failed:
		return s.failure
	default:
		return nil
	}
}

// Usage returns the size and the free space of the directory's file system, in bytes.
func (s *Store) Usage() (size, free uint64, _ error) {
	u, err := s.fs.GetDiskUsage(s.root)
	return u.TotalBytes, u.AvailBytes, err
}

// Put implements bucket.Endpoint.
func (s *Store) Put(ctx context.Context, key string, body bucket.Body, c bucket.Condition) (bucket.ETag, error) {
	return s.put(ctx, key, body, func(file string) error {
		o, err := s.openFile(file)
		switch {
		case errors.Is(err, bucket.ErrNotFound) && c.Same == "":
			return nil
		case errors.Is(err, bucket.ErrNotFound):
			return bucket.ErrChanged
		case err != nil:
			return err
		case c.Same == "":
			err = bucket.ErrExists
		case c.Same != o.Info.ETag:
			err = bucket.ErrChanged
		}
		return cmp.Or(o.Close(), err)
	})
}

// Overwrite implements bucket.Overwriter.
func (s *Store) Overwrite(ctx context.Context, key string, body bucket.Body) (bucket.ETag, error) {
	return s.put(ctx, key, body, func(string) error { return nil })
}

func (s *Store) put(ctx context.Context, key string, body bucket.Body, check func(file string) error) (bucket.ETag, error) {
	// An early check reports an existing object even if the disk is full.
	if err := s.locked(ctx, key, check); err != nil {
		return "", err
	}
	h := header{size: body.Size, sum: body.CRC32C}
	_, _ = rand.Read(h.tag[:]) // never fails
	temp := path.Join(s.root, tempDir, string(h.etag()))
	err := s.classify(s.write(temp, h, body))
	if err == nil {
		err = s.locked(ctx, key, func(file string) error {
			if err := check(file); err != nil {
				return err
			}
			return s.publish(temp, file)
		})
	}
	if err != nil {
		_ = s.fs.Remove(temp) // Open removes what is left
		return "", err
	}
	return h.etag(), nil
}

// write stores an object in a new file, and syncs it.
func (s *Store) write(name string, h header, body bucket.Body) (err error) {
	f, err := s.fs.Create(name, disk.Category)
	if err != nil {
		return err
	}
	defer func() { err = cmp.Or(err, f.Close()) }()
	w, sum := bufio.NewWriterSize(f, int(min(headerSize+body.Size, 1<<20))), crc32.New(castagnoli)
	_, _ = w.Write(h.encode()) // Flush reports the error
	n, err := w.ReadFrom(io.TeeReader(io.NewSectionReader(body.Content, 0, body.Size), sum))
	if err = cmp.Or(err, w.Flush()); err != nil {
		return err
	} else if n != body.Size || sum.Sum32() != body.CRC32C {
		return fmt.Errorf("%w: the body does not match its size and checksum", bucket.ErrDamaged)
	}
	return f.Sync()
}

func (s *Store) publish(temp, file string) error {
	parent := path.Dir(file)
	if _, exists := s.settled.Load(parent); !exists {
		if err := s.fs.MkdirAll(parent, 0o770); err != nil {
			return err
		} else if err := s.settle(parent); err != nil {
			return err
		}
	}
	if err := s.fs.Rename(temp, file); err != nil {
		return err
	}
	return s.syncDir(parent)
}

// Object is an open object. Its content does not change when the key is replaced or deleted.
type Object struct {
	*io.SectionReader
	io.Closer
	Info bucket.Info
}

// OpenObject opens an object for reading. The caller must close it.
func (s *Store) OpenObject(ctx context.Context, key string) (o Object, err error) {
	err = s.locked(ctx, key, func(file string) (err error) {
		o, err = s.openFile(file)
		return err
	})
	return o, err
}

func (s *Store) openFile(name string) (Object, error) {
	f, err := s.fs.Open(name)
	if errors.Is(err, fs.ErrNotExist) {
		return Object{}, bucket.ErrNotFound
	} else if err != nil {
		return Object{}, err
	}
	info, err := describe(f)
	if err != nil {
		return Object{}, errors.Join(fmt.Errorf("read %s: %w", name, err), f.Close())
	}
	return Object{io.NewSectionReader(f, headerSize, info.Size), f, info}, nil
}

// Get implements bucket.Endpoint.
func (s *Store) Get(ctx context.Context, key string, p []byte, offset int64, same bucket.ETag) (int, bucket.Info, error) {
	o, err := s.OpenObject(ctx, key)
	if err != nil {
		return 0, bucket.Info{}, err
	}
	defer func() { _ = o.Close() }() // nothing was written
	if same != "" && same != o.Info.ETag {
		return 0, bucket.Info{}, bucket.ErrChanged
	}
	n, err := o.ReadAt(p, offset)
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return n, o.Info, s.classify(err)
}

// Head implements bucket.Endpoint.
func (s *Store) Head(ctx context.Context, key string) (bucket.Info, error) {
	o, err := s.OpenObject(ctx, key)
	if err != nil {
		return bucket.Info{}, err
	}
	return o.Info, o.Close()
}

// Delete implements bucket.Endpoint. It leaves empty directories in place.
func (s *Store) Delete(ctx context.Context, key string) error {
	return s.locked(ctx, key, func(file string) error {
		if err := s.fs.Remove(file); errors.Is(err, fs.ErrNotExist) {
			return nil
		} else if err != nil {
			return err
		}
		return cmp.Or(s.settle(path.Dir(file)), s.syncDir(path.Dir(file)))
	})
}

var keyPattern = regexp.MustCompile(`^[\w.-]{1,240}(/[\w.-]{1,240})*$`)

// locked calls do with the path of a key's file, while no other request uses that key.
func (s *Store) locked(ctx context.Context, key string, do func(file string) error) error {
	if len(key) > 1024 || !keyPattern.MatchString(key) || !fs.ValidPath(key) || key == "." {
		return ErrInvalidKey
	}
	mu := &s.keys[maphash.String(s.seed, key)%uint64(len(s.keys))]
	mu.Lock()
	defer mu.Unlock()
	file := path.Join(s.root, objectsDir, key+suffix)
	if err := cmp.Or(ctx.Err(), s.Err()); err != nil {
		return err
	} else if err := s.settle(path.Dir(file)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return s.classify(err)
	}
	return s.classify(do(file))
}

// settle syncs a directory and its parents, unless this process has done so before.
func (s *Store) settle(dir string) error {
	if _, done := s.settled.Load(dir); done {
		return nil
	} else if _, err := s.fs.Stat(dir); err != nil {
		return err
	}
	for at := dir; at != s.root; at = path.Dir(at) {
		if err := s.syncDir(at); err != nil {
			return err
		}
	}
	s.settled.Store(dir, true)
	return nil
}

func (s *Store) syncDir(dir string) error {
	if err := disk.SyncDir(s.fs, dir); err != nil {
		s.stop("cannot sync "+dir, err)
	}
	return s.Err()
}

// stop makes all further requests fail.
func (s *Store) stop(what string, cause error) {
	s.fail.Do(func() {
		s.failure = fmt.Errorf("%w: %s: %s", bucket.ErrUnavailable, what, cause.Error())
		close(s.failed)
	})
}

// classify wraps an error of the file system in an error of package bucket. It stops the store if
// the mount is lost.
func (s *Store) classify(err error) error {
	switch _, system := errors.AsType[syscall.Errno](err); {
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		return fmt.Errorf("%w: %w", bucket.ErrNoRoom, err)
	case errors.Is(err, syscall.ENOTCONN), errors.Is(err, syscall.ESTALE):
		s.stop("lost the mount of "+s.root, err)
		return s.Err()
	case system:
		return fmt.Errorf("%w: %w", bucket.ErrUnavailable, err)
	}
	return err
}
