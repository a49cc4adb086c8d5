// Package spool stores a contiguous range of a Raft log on disk, as opaque messages, for followers
// that have fallen behind the log in memory.
//
// A spool is a cache. It is never synced, and its files are unlinked as soon as they are created,
// so the kernel frees them when the process ends, and no other version ever reads them. Positions
// and checksums are kept in memory.
package spool

import (
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"sort"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/remora-storage/remora/disk"
)

// ErrCorrupt means that the bytes read from disk differ from the bytes that were written.
var ErrCorrupt = errors.New("checksum mismatch")

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// writebackBytes is how much is written between two requests for background writeback. Without
// them, a later fsync of the journal may have to wait for gigabytes of dirty pages.
const writebackBytes = 4 << 20

// Range is the log entries with indexes in (After, Last].
type Range struct{ After, Last uint64 }

// Spool is an on-disk queue of log messages. It is not safe for concurrent use.
type Spool struct {
	fs           disk.FS
	path         string
	segmentBytes int64
	segments     []*segment // oldest first; none is empty
	bytes        int64
}

// segment is one file, and the unit in which space is freed.
type segment struct {
	file     disk.File
	messages []message
	size     int64
}

type message struct {
	Range
	offset int64
	length int32
	crc    uint32
}

func (s *segment) last() uint64 { return s.messages[len(s.messages)-1].Last }

// New returns an empty spool that creates its files, each of about segmentBytes, at path.
func New(fs disk.FS, path string, segmentBytes int64) *Spool {
	return &Spool{fs: fs, path: path, segmentBytes: segmentBytes}
}

// Bytes returns the disk space that the spool uses.
func (s *Spool) Bytes() int64 { return s.bytes }

// Range returns the entries that the spool has; ok is false if it is empty.
func (s *Spool) Range() (r Range, ok bool) {
	if len(s.segments) == 0 {
		return r, false
	}
	return Range{s.segments[0].messages[0].After, s.segments[len(s.segments)-1].last()}, true
}

// Append adds a message. If it does not continue the spool, the older messages are dropped. After
// an error, the spool is empty.
func (s *Spool) Append(r Range, body []byte) error {
	if have, ok := s.Range(); ok && have.Last != r.After {
		s.Clear()
	}
	seg, err := s.writable()
	if err == nil {
		err = s.write(seg, r, body)
	}
	if err != nil {
		s.Clear()
		return fmt.Errorf("write entries %d to %d: %w", r.After+1, r.Last, err)
	}
	return nil
}

func (s *Spool) writable() (*segment, error) {
	if n := len(s.segments); n > 0 && s.segments[n-1].size < s.segmentBytes {
		return s.segments[n-1], nil
	}
	file, err := s.fs.Create(s.path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return nil, err
	}
	seg := &segment{file: file}
	s.segments = append(s.segments, seg)
	return seg, s.fs.Remove(s.path)
}

func (s *Spool) write(seg *segment, r Range, body []byte) error {
	if _, err := seg.file.WriteAt(body, seg.size); err != nil {
		return err
	}
	seg.messages = append(seg.messages, message{r, seg.size, int32(len(body)), crc32.Checksum(body, castagnoli)})
	before := seg.size
	seg.size += int64(len(body))
	s.bytes += int64(len(body))
	if before/writebackBytes != seg.size/writebackBytes {
		disk.StartWriteback(seg.file)
	}
	return nil
}

// Read returns the first message that has an entry after the index, in buf if it fits. The body is
// nil if there is none.
func (s *Spool) Read(after uint64, buf []byte) (r Range, body []byte, err error) {
	i := sort.Search(len(s.segments), func(i int) bool { return s.segments[i].last() > after })
	if i == len(s.segments) {
		return r, nil, nil
	}
	seg := s.segments[i]
	m := seg.messages[sort.Search(len(seg.messages), func(i int) bool { return seg.messages[i].Last > after })]
	body = slices.Grow(buf[:0], int(m.length))[:m.length]
	if _, err = seg.file.ReadAt(body, m.offset); err == nil && crc32.Checksum(body, castagnoli) != m.crc {
		err = ErrCorrupt
	}
	if err != nil {
		return r, nil, fmt.Errorf("read entries %d to %d: %w", m.After+1, m.Last, err)
	}
	return m.Range, body, nil
}

// DropThrough frees the segments that have no entry after the index.
func (s *Spool) DropThrough(index uint64) {
	for len(s.segments) > 0 && s.segments[0].last() <= index {
		s.dropOldest()
	}
}

// Shrink frees the oldest segments until the spool uses at most limit bytes.
func (s *Spool) Shrink(limit int64) {
	for len(s.segments) > 0 && s.bytes > limit {
		s.dropOldest()
	}
}

// Clear frees all segments. The spool remains usable.
func (s *Spool) Clear() { s.Shrink(-1) }

func (s *Spool) dropOldest() {
	_ = s.segments[0].file.Close() // the file's data is no longer needed
	s.bytes -= s.segments[0].size
	s.segments = slices.Delete(s.segments, 0, 1)
}
