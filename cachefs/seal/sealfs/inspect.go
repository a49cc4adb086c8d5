package sealfs

import (
	"encoding/binary"
	"errors"
	"io"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Sealed reports whether a file on the underlying file system is encrypted, based on its magic
// number.
func Sealed(fs vfs.FS, name string) (bool, error) {
	f, err := fs.Open(name)
	if err != nil {
		return false, err
	}
	defer f.Close()
	var b [8]byte
	_, err = f.ReadAt(b[:], 0)
	if errors.Is(err, io.EOF) {
		return false, nil
	}
	return b == magic, err
}

// maxLost is the maximum number of consecutive corrupt frames after which Torn can still find a
// valid frame.
const maxLost = 64

// Torn examines an encrypted file whose end may have been torn by a power cut. It returns the end
// of the last valid frame, and whether a later frame is also valid. A later valid frame means that
// the file is corrupt rather than torn.
func (f *FS) Torn(name string) (end int64, changed bool, err error) {
	file, err := f.FS.Open(name)
	if err != nil {
		return 0, false, err
	}
	defer file.Close()
	r, err := f.reader(file, name) // for a MANIFEST, the reader stops at the first invalid frame
	if err != nil {
		return 0, false, err
	}
	info, err := file.Stat()
	if err != nil || r.aead == nil {
		return 0, false, err
	}
	end = headerSize
	if n := len(r.frames); n > 0 {
		end = r.frames[n-1].end()
	}
	rest := make([]byte, info.Size()-end)
	if _, err := file.ReadAt(rest, end); err != nil && !errors.Is(err, io.EOF) {
		return end, false, err
	}
	return end, r.hasLaterFrame(rest), nil
}

// hasLaterFrame reports whether b contains, at any offset, a valid frame that follows the first
// invalid one.
func (r *reader) hasLaterFrame(b []byte) bool {
	for at := 1; at+frameHeader+tagSize < len(b); at++ {
		n := int(binary.LittleEndian.Uint32(b[at:]))
		if n == 0 || n > maxFrame || at+frameHeader+n+tagSize > len(b) {
			continue
		}
		sealed := b[at+frameHeader : at+frameHeader+n+tagSize]
		for i := 1; i <= maxLost; i++ {
			nonce := frameNonce(r.full + len(r.frames) + i)
			if _, err := r.aead.Open(nil, nonce[:], sealed, b[at:at+frameHeader]); err == nil {
				return true
			}
		}
	}
	return false
}
