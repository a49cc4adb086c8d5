// Package sealfs encrypts the files of the metadata store. It is a vfs.FS whose files are sequences
// of AES-256-GCM frames, written sequentially (see FORMAT.md). Without the key, the disk reveals
// only file names and sizes.
//
// A frame that fails to decrypt causes a read error. In a MANIFEST it is treated as the end of the
// file instead, because a power cut may tear the unsynced end of that file.
package sealfs

import (
	"errors"
	"fmt"
	"io"
	"sync"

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
	// fullFrame is the encrypted size of a full frame.
	fullFrame = frameHeader + frameBytes + tagSize
	// batchFrames is the maximum number of frames that one system call reads or writes.
	batchFrames = 16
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

	buffers sync.Pool // of *[]byte, for encrypted frames
}

// New returns a file system that encrypts files with a volume's keys.
func New(below vfs.FS, keys *seal.Keys, random io.Reader) *FS {
	return &FS{FS: below, keys: keys, random: random, buffers: sync.Pool{New: func() any { return new([]byte) }}}
}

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
