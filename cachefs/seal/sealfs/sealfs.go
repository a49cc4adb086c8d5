// Package sealfs encrypts the files of the metadata store. It is a vfs.FS whose files are sequences
// of AES-256-GCM frames, written sequentially (see FORMAT.md). Without the key, the disk reveals
// only file names and sizes.
//
// A frame that fails to decrypt causes a read error. In a MANIFEST it is treated as the end of the
// file instead, because a power cut may tear the unsynced end of that file.
package sealfs

import (
	"crypto/cipher"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"strings"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/remora-storage/remora/cachefs/seal"
)

const (
	headerSize  = 48
	frameHeader = 4
	tagSize     = 16
	// frameBytes is the plaintext size of a full frame. A sync ends a frame early. The size roughly
	// matches Pebble's random reads.
	frameBytes = 4 << 10
	maxFrame   = 16 << 10 // largest frame accepted on read, as version 1 files may have this size
)

// FormatVersion is the version of the format that FORMAT.md specifies.
const FormatVersion = 1

var magic = [8]byte{'R', 'M', 'R', 'F', 'I', 'L', 'E', '1'}

// ErrCorrupt means that a file has an invalid header or a frame that cannot be decrypted with the
// volume's key.
var ErrCorrupt = errors.New("encrypted file is corrupt or belongs to another volume")

// FS encrypts the files of an underlying file system.
type FS struct {
	vfs.FS
	keys   *seal.Keys
	random io.Reader
}

// New returns a file system that encrypts files with a volume's keys.
func New(below vfs.FS, keys *seal.Keys, random io.Reader) *FS { return &FS{below, keys, random} }

// Unwrap returns the underlying file system.
func (f *FS) Unwrap() vfs.FS { return f.FS }

// Create creates a file and writes its header.
func (f *FS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	file, err := f.FS.Create(name, category)
	if err != nil {
		return nil, err
	}
	head := make([]byte, headerSize)
	copy(head, magic[:])
	head[8] = FormatVersion
	if _, err := io.ReadFull(f.random, head[16:]); err != nil {
		return nil, errors.Join(fmt.Errorf("generate encryption salt: %w", err), file.Close())
	}
	aead, err := f.keys.File(head[16:])
	if err == nil {
		_, err = file.Write(head)
	}
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return &writer{File: file, aead: aead}, nil
}

// ReuseForWrite removes the old file and creates a new one, because encrypted files are never
// overwritten.
func (f *FS) ReuseForWrite(old, name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if err := f.FS.Remove(old); err != nil {
		return nil, err
	}
	return f.Create(name, category)
}

// OpenReadWrite always fails, because encrypted files only support sequential writes.
func (f *FS) OpenReadWrite(name string, _ vfs.DiskWriteCategory, _ ...vfs.OpenOption) (vfs.File, error) {
	return nil, fmt.Errorf("open %s for reading and writing: encrypted files only support sequential writes", name)
}

// Open opens a file for reading.
func (f *FS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	file, err := f.FS.Open(name, opts...)
	if err != nil {
		return nil, err
	}
	r, err := f.reader(file, name)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", name, err), file.Close())
	}
	return r, nil
}

// Stat returns information about a file, with the size of its plaintext.
func (f *FS) Stat(name string) (vfs.FileInfo, error) {
	info, err := f.FS.Stat(name)
	if err != nil || info.IsDir() {
		return info, err
	}
	file, err := f.Open(name)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	return file.Stat()
}

// frame is the location of one frame in a file.
type frame struct {
	at    int64 // offset of the frame header in the underlying file
	start int64 // offset of the frame's data in the plaintext
	size  int
}

// reader reads an encrypted file. As with any vfs.File, all methods except Read are safe for
// concurrent use.
type reader struct {
	vfs.File
	aead   cipher.AEAD
	frames []frame
	size   int64
	pos    int64
	// recent is the frame that was read last. Pebble's compressed blocks are often much smaller
	// than a frame, so a scan would otherwise read and decrypt each frame many times.
	recent atomic.Pointer[decrypted]
}

// decrypted is the plaintext of a frame. It is never modified.
type decrypted struct {
	index int
	plain []byte
}

// reader indexes the frames of a file. A truncated frame ends the file.
func (f *FS) reader(file vfs.File, name string) (*reader, error) {
	info, err := file.Stat()
	if err != nil {
		return nil, err
	}
	head := make([]byte, headerSize)
	if n, err := file.ReadAt(head, 0); n < headerSize {
		if info.Size() == 0 || errors.Is(err, io.EOF) {
			return &reader{File: file}, nil // a power cut occurred before the header was written
		}
		return nil, err
	}
	if [headerSize]byte(head) == [headerSize]byte{} && strings.HasSuffix(name, ".log") {
		// The store disables the WAL, but Pebble still creates the WAL file and never syncs it. A
		// power cut may persist its size without its header.
		return &reader{File: file}, nil
	}
	// Comparing 8 bytes also checks that the reserved bytes after the version are zero.
	if [8]byte(head[:8]) != magic || binary.LittleEndian.Uint64(head[8:]) != FormatVersion {
		return nil, fmt.Errorf("%w: invalid header %x", ErrCorrupt, head[:16])
	}
	r := &reader{File: file}
	if r.aead, err = f.keys.File(head[16:]); err != nil {
		return nil, err
	}
	if err := r.index(info.Size()); err != nil {
		return nil, err
	}
	if strings.HasPrefix(filepath.Base(name), "MANIFEST") {
		r.truncateAtCorruption()
	}
	return r, nil
}

func (r *reader) index(size int64) error {
	var b [frameHeader]byte
	for at := int64(headerSize); at+frameHeader+tagSize < size; {
		if _, err := r.File.ReadAt(b[:], at); err != nil {
			return err
		}
		n := int64(binary.LittleEndian.Uint32(b[:]))
		if n == 0 || n > maxFrame || at+frameHeader+n+tagSize > size {
			break
		}
		r.frames = append(r.frames, frame{at: at, start: r.size, size: int(n)})
		r.size += n
		at += frameHeader + n + tagSize
	}
	return nil
}

// truncateAtCorruption makes the reader end before the first frame that cannot be decrypted.
func (r *reader) truncateAtCorruption() {
	for i := range r.frames {
		if _, err := r.open(i); err != nil {
			r.size, r.frames = r.frames[i].start, r.frames[:i]
			return
		}
	}
}

// open reads and decrypts frame i.
func (r *reader) open(i int) ([]byte, error) {
	fr := r.frames[i]
	b := make([]byte, frameHeader+fr.size+tagSize)
	if _, err := r.File.ReadAt(b, fr.at); err != nil {
		return nil, err
	}
	nonce := frameNonce(i)
	plain, err := r.aead.Open(b[frameHeader:frameHeader], nonce[:], b[frameHeader:], b[:frameHeader])
	if err != nil {
		return nil, fmt.Errorf("%w: cannot decrypt frame %d at offset %d", ErrCorrupt, i, fr.at)
	}
	return plain, nil
}

func frameNonce(i int) (b [12]byte) {
	binary.LittleEndian.PutUint64(b[:], uint64(i))
	return b
}

// ReadAt reads plaintext at offset off.
func (r *reader) ReadAt(p []byte, off int64) (int, error) {
	done := 0
	for done < len(p) {
		i := r.find(off + int64(done))
		if i < 0 {
			return done, io.EOF
		}
		d := r.recent.Load()
		if d == nil || d.index != i {
			plain, err := r.open(i)
			if err != nil {
				return done, err
			}
			d = &decrypted{i, plain}
			r.recent.Store(d)
		}
		done += copy(p[done:], d.plain[off+int64(done)-r.frames[i].start:])
	}
	return done, nil
}

// find returns the index of the frame that contains plaintext offset off, or -1 if off is out of
// range.
func (r *reader) find(off int64) int {
	if off < 0 || off >= r.size {
		return -1
	}
	lo, hi := 0, len(r.frames)-1
	for lo < hi {
		mid := (lo + hi + 1) / 2
		if r.frames[mid].start <= off {
			lo = mid
		} else {
			hi = mid - 1
		}
	}
	return lo
}

func (r *reader) Read(p []byte) (int, error) {
	n, err := r.ReadAt(p, r.pos)
	r.pos += int64(n)
	if n > 0 {
		err = nil
	}
	return n, err
}

// Stat returns information about the file, with the size of its plaintext.
func (r *reader) Stat() (vfs.FileInfo, error) {
	info, err := r.File.Stat()
	return sized{info, r.size}, err
}

// Fd returns vfs.InvalidFd, because direct access would bypass decryption.
func (r *reader) Fd() uintptr { return vfs.InvalidFd }

// Prefetch does nothing, because plaintext offsets differ from file offsets.
func (r *reader) Prefetch(int64, int64) error { return nil }

// Write always fails, because the file is open for reading only.
func (r *reader) Write([]byte) (int, error) { return 0, fs.ErrPermission }

// sized is a FileInfo that reports the plaintext size.
type sized struct {
	vfs.FileInfo
	size int64
}

// Size returns the size of the plaintext.
func (s sized) Size() int64 { return s.size }
