package sealfs

import (
	"crypto/cipher"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"sort"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// frame is the location of one frame in a file.
type frame struct {
	at    int64 // offset of the frame header in the underlying file
	start int64 // offset of the frame's data in the plaintext
	size  int
}

// end returns the offset after the frame in the underlying file.
func (fr frame) end() int64 { return fr.at + frameHeader + int64(fr.size) + tagSize }

// reader reads an encrypted file. As with any vfs.File, all methods except Read are safe for
// concurrent use.
type reader struct {
	vfs.File
	aead    cipher.AEAD
	buffers *sync.Pool
	full    int // number of full frames at the start of the file that are not listed in frames
	frames  []frame
	size    int64
	pos     int64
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
	r := &reader{File: file, buffers: &f.buffers}
	if r.aead, err = f.keys.File(head[16:]); err != nil {
		return nil, err
	}
	if strings.HasSuffix(name, ".sst") && r.indexFullFrames(info.Size()) {
		return r, nil
	}
	if err := r.index(info.Size()); err != nil {
		return nil, err
	}
	if strings.HasPrefix(filepath.Base(name), "MANIFEST") {
		r.truncateAtCorruption()
	}
	return r, nil
}

// indexFullFrames indexes a file that was synced only at its end, without reading all frame headers.
// It assumes that all frames but the last are full, and reports whether the last frame confirms
// that by decrypting with the expected nonce.
func (r *reader) indexFullFrames(size int64) bool {
	full := (size - headerSize - 1) / fullFrame
	last := frame{at: headerSize + full*fullFrame, start: full * frameBytes}
	if last.size = int(size-last.at) - frameHeader - tagSize; last.size <= 0 {
		return false
	}
	r.full, r.frames, r.size = int(full), []frame{last}, last.start+int64(last.size)
	if _, err := r.ReadAt(make([]byte, 1), last.start); err != nil {
		r.full, r.frames, r.size = 0, nil, 0
		return false
	}
	return true
}

// index reads the headers of all frames.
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
		if _, err := r.ReadAt(make([]byte, 1), r.frames[i].start); err != nil {
			r.size, r.frames = r.frames[i].start, r.frames[:i]
			return
		}
	}
}

// frame returns the location of frame i.
func (r *reader) frame(i int) frame {
	if i < r.full {
		return frame{at: headerSize + int64(i)*fullFrame, start: int64(i) * frameBytes, size: frameBytes}
	}
	return r.frames[i-r.full]
}

func frameNonce(i int) (b [12]byte) {
	binary.LittleEndian.PutUint64(b[:], uint64(i))
	return b
}

// ReadAt reads plaintext at offset off.
func (r *reader) ReadAt(p []byte, off int64) (int, error) {
	done := 0
	for done < len(p) {
		at := off + int64(done)
		if at < 0 || at >= r.size {
			return done, io.EOF
		}
		first := r.find(at)
		if d := r.recent.Load(); d != nil && d.index == first {
			done += copy(p[done:], d.plain[at-r.frame(first).start:])
			continue
		}
		last := min(r.find(min(off+int64(len(p)), r.size)-1), first+batchFrames-1)
		n, err := r.readFrames(p[done:], at, first, last)
		if done += n; err != nil {
			return done, err
		}
	}
	return done, nil
}

// readFrames reads the frames first to last with one system call, and copies their plaintext from
// offset off on into p.
func (r *reader) readFrames(p []byte, off int64, first, last int) (done int, err error) {
	buf := r.buffers.Get().(*[]byte)
	defer r.buffers.Put(buf)
	from, to := r.frame(first).at, r.frame(last).end()
	*buf = slices.Grow((*buf)[:0], int(to-from))[:to-from]
	if _, err := r.File.ReadAt(*buf, from); err != nil {
		return 0, err
	}
	for i := first; i <= last; i++ {
		fr, nonce := r.frame(i), frameNonce(i)
		b := (*buf)[fr.at-from : fr.end()-from]
		plain := b[frameHeader:frameHeader]
		if i == last {
			plain = nil // r.recent outlives the buffer
		}
		if plain, err = r.aead.Open(plain, nonce[:], b[frameHeader:], b[:frameHeader]); err != nil {
			return done, fmt.Errorf("%w: cannot decrypt frame %d at offset %d", ErrCorrupt, i, fr.at)
		}
		done += copy(p[done:], plain[off+int64(done)-fr.start:])
		if i == last {
			r.recent.Store(&decrypted{i, plain})
		}
	}
	return done, nil
}

// find returns the index of the frame that contains plaintext offset off, which must be in range.
func (r *reader) find(off int64) int {
	if i := int(off / frameBytes); i < r.full {
		return i
	}
	return r.full + sort.Search(len(r.frames), func(i int) bool { return r.frames[i].start > off }) - 1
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
