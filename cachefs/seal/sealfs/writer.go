package sealfs

import (
	"crypto/cipher"
	"encoding/binary"
	"io/fs"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// writer buffers plaintext and writes it as encrypted frames. As with any vfs.File, Write and Sync
// must not be called concurrently.
type writer struct {
	vfs.File
	aead   cipher.AEAD
	frames int
	size   int64
	buf    []byte // plaintext of the next frame
	out    []byte // encrypted frames that are not written yet
}

func (w *writer) Write(p []byte) (int, error) {
	n := len(p)
	for len(p) > 0 {
		k := min(len(p), frameBytes-len(w.buf))
		w.buf, p = append(w.buf, p[:k]...), p[k:]
		if len(w.buf) == frameBytes {
			w.endFrame()
		}
		if len(w.out) >= batchFrames*fullFrame {
			if err := w.flush(); err != nil {
				return 0, err
			}
		}
	}
	w.size += int64(n)
	return n, nil
}

// endFrame encrypts the buffered plaintext, if there is any.
func (w *writer) endFrame() {
	if len(w.buf) == 0 {
		return
	}
	w.out = binary.LittleEndian.AppendUint32(w.out, uint32(len(w.buf)))
	nonce := frameNonce(w.frames)
	w.out = w.aead.Seal(w.out, nonce[:], w.buf, w.out[len(w.out)-frameHeader:])
	w.frames++
	w.buf = w.buf[:0]
}

// flush writes everything that is buffered.
func (w *writer) flush() error {
	if w.endFrame(); len(w.out) == 0 {
		return nil
	}
	_, err := w.File.Write(w.out)
	w.out = w.out[:0]
	return err
}

func (w *writer) Sync() error {
	if err := w.flush(); err != nil {
		return err
	}
	return w.File.Sync()
}

func (w *writer) SyncData() error {
	if err := w.flush(); err != nil {
		return err
	}
	return w.File.SyncData()
}

// SyncTo does nothing, which is allowed because it is only a hint.
func (w *writer) SyncTo(int64) (bool, error) { return false, nil }

func (w *writer) Close() error {
	err := w.flush()
	if closeErr := w.File.Close(); err == nil {
		err = closeErr
	}
	return err
}

// Stat returns information about the file, with the size of its plaintext.
func (w *writer) Stat() (vfs.FileInfo, error) {
	info, err := w.File.Stat()
	return sized{info, w.size}, err
}

// Fd returns vfs.InvalidFd, because direct access would bypass encryption.
func (w *writer) Fd() uintptr { return vfs.InvalidFd }

// Preallocate does nothing, which is allowed because it is only a hint.
func (w *writer) Preallocate(int64, int64) error { return nil }

// ReadAt always fails, because a file cannot be read while it is open for writing.
func (w *writer) ReadAt([]byte, int64) (int, error) { return 0, fs.ErrPermission }

// WriteAt always fails, because encrypted files only support sequential writes.
func (w *writer) WriteAt([]byte, int64) (int, error) { return 0, fs.ErrPermission }
