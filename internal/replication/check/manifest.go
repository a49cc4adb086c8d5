package check

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"path/filepath"

	pebblerecord "github.com/cockroachdb/pebble/v2/record"
	"github.com/cockroachdb/pebble/v2/vfs/atomicfs"

	"github.com/remora-storage/remora/cachefs/seal/sealfs"
)

// manifest checks Pebble's MANIFEST more strictly than Pebble does. Pebble treats the first invalid
// record as a torn tail and uses the older list of files. That is correct after a power cut, but
// not if a valid record follows, because each record is synced before the next is written.
func (r *replicaCheck) manifest() error {
	meta := filepath.Join(r.path, "meta")
	names, err := r.disk.cfg.FS.List(meta)
	if err != nil {
		return err
	}
	marker, name, err := atomicfs.LocateMarkerInListing(r.disk.cfg.FS, meta, "manifest", names)
	if err != nil {
		return nil //nolint:nilerr // opening the store reports this error
	}
	if err := marker.Close(); err != nil || name == "" {
		return err
	}
	path := filepath.Join(meta, name)
	end, size, changed, err := r.manifestEnd(path)
	switch {
	case err != nil:
		r.find(path, "metadata", "manifest", "%v", err)
	case changed:
		r.find(path, "metadata", fmt.Sprintf("manifest, offset %d", end), "a corrupt record is followed by a valid one, "+
			"so the store would use an outdated list of files")
	case end < size:
		r.note(path, "metadata", fmt.Sprintf("manifest, offset %d", end),
			"the end is torn: the remains of an unsynced change after a power cut")
	}
	return nil
}

// manifestEnd returns the end of the valid records, the file size, and whether another valid record
// follows the first invalid one.
func (r *replicaCheck) manifestEnd(path string) (end, size int64, changed bool, err error) {
	st, err := r.disk.cfg.FS.Stat(path)
	if err != nil {
		return 0, 0, false, err
	}
	if r.keys != nil {
		end, changed, err = sealfs.New(r.disk.cfg.FS, r.keys, nil).Torn(path)
		return end, st.Size(), changed, err
	}
	f, err := r.disk.cfg.FS.Open(path)
	if err != nil {
		return 0, 0, false, err
	}
	b, err := io.ReadAll(f)
	if err = errors.Join(err, f.Close()); err != nil {
		return 0, 0, false, err
	}
	end = goodRecords(b)
	return end, st.Size(), hasLaterRecord(b[end:]), nil
}

// goodRecords returns an offset at or slightly after the end of the last valid record.
func goodRecords(b []byte) int64 {
	rr, end := pebblerecord.NewReader(bytes.NewReader(b), 0), int64(0)
	for {
		rec, err := rr.Next()
		if err == nil {
			_, err = io.Copy(io.Discard, rec)
		}
		if errors.Is(err, io.EOF) && rr.Offset() >= int64(len(b)) {
			return int64(len(b))
		}
		if err != nil {
			return end
		}
		end = min(rr.Offset(), int64(len(b)))
	}
}

// These constants describe a chunk header in Pebble's record format (the LevelDB log format):
// checksum u32, length u16, type u8.
const (
	chunkHeader = 7
	chunkFull   = 1
	chunkFirst  = 2
)

// hasLaterRecord reports whether a valid record starts anywhere after the first byte of b.
func hasLaterRecord(b []byte) bool {
	table := crc32.MakeTable(crc32.Castagnoli)
	for at := 1; at+chunkHeader < len(b); at++ {
		n, kind := int(binary.LittleEndian.Uint16(b[at+4:])), b[at+6]
		if kind != chunkFull && kind != chunkFirst || n == 0 || at+chunkHeader+n > len(b) {
			continue
		}
		sum := crc32.Checksum(b[at+6:at+chunkHeader+n], table)
		if binary.LittleEndian.Uint32(b[at:]) == (sum>>15|sum<<17)+0xa282ead8 { // LevelDB's masked CRC-32C
			return true
		}
	}
	return false
}
