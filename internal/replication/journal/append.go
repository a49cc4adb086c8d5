package journal

import (
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/remora-storage/remora/disk"
)

// copyBytes is the size of the largest frame that is copied into one buffer and written with one
// system call. For larger frames, a second pwrite (0.5 us) is cheaper than the copy.
const copyBytes = 32 << 10

// pageBytes is the block size of common file systems. Segments end at a multiple of it.
const pageBytes = headerPageBytes

// headBytes is a buffer size that holds the fixed part of any frame body.
const headBytes = 64

// Append writes a frame whose body is the concatenation of parts and returns the LSN of the frame's
// end. The frame is then in the page cache, so it survives a process crash; after Sync it also
// survives a power loss. Append is safe for concurrent use.
//
// Append returns a *BodyError for an unsupported kind or an oversized body, ErrNoSpace, ErrClosed,
// or the journal's *FailedError.
func (j *Journal) Append(kind Kind, group, replica uint64, parts ...[]byte) (LSN, error) {
	n := 0
	for _, p := range parts {
		n += len(p)
	}
	if !kind.known() {
		return 0, &BodyError{Kind: kind, Length: n, Reason: "frame kind is not supported by this version"}
	}
	if most := j.maxBody(); n > most {
		return 0, &BodyError{Kind: kind, Length: n, Reason: fmt.Sprintf("exceeds the limit of %d bytes", most)}
	}
	h := frameHeader{kind: kind, version: frameVersion, bodyBytes: uint32(n), group: group, replica: replica}
	for {
		end, done, err := j.tryAppend(h, parts)
		if done || err != nil {
			return end, j.cleanUpNoSpace(err)
		}
		if err := j.Prepare(); err != nil {
			return 0, err
		}
	}
}

func (j *Journal) maxBody() int {
	return int(min(MaxBodyBytes, j.o.SegmentBytes-2*headerPageBytes-frameHeaderBytes))
}

// tryAppend makes one attempt to append a frame. It returns done = false if Prepare must run first.
func (j *Journal) tryAppend(h frameHeader, parts [][]byte) (end LSN, done bool, err error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	size := LSN(frameBytes(int(h.bodyBytes)))
	if done, err := j.ensureSpace(size); !done || err != nil {
		return 0, false, err
	}
	if err := j.write(h, parts); err != nil {
		return 0, false, err
	}
	j.end += size
	j.cur.end = j.end
	j.trackSyncMark(markFrame{synced: j.synced, end: j.end})
	j.last.appended(h.kind, h.group, h.replica, parts)
	return j.end, true, nil
}

// ensureSpace makes sure that the current segment has size bytes free, and activates the prepared
// segment if necessary. It returns false if Prepare must run first. j.mu must be held.
func (j *Journal) ensureSpace(size LSN) (bool, error) {
	if err := j.usable(); err != nil {
		return false, err
	}
	if j.torn != 0 {
		return false, nil
	}
	if j.cur != nil && !j.activating && j.end+size <= j.o.frameLimit(j.cur.seq) {
		return true, nil
	}
	if j.ready == nil {
		return false, nil
	}
	return true, j.activate()
}

// trackSyncMark records the synced end that the newest frame carries. j.mu must be held.
func (j *Journal) trackSyncMark(n markFrame) {
	if n.synced <= j.newestMark.synced {
		return
	}
	if j.oldestMark.synced <= j.syncMark {
		j.oldestMark = n
	}
	j.newestMark = n
}

// advanceSyncMark raises j.syncMark to the synced end carried by tracked frames that are now
// durable. j.mu must be held.
func (j *Journal) advanceSyncMark() {
	for range 2 {
		if j.oldestMark.synced > j.syncMark && j.oldestMark.end <= j.synced {
			j.syncMark = j.oldestMark.synced
			j.oldestMark = j.newestMark
		}
	}
}

// activate makes the prepared segment the current one. j.mu must be held.
func (j *Journal) activate() error {
	s := j.ready
	h := segmentHeader{
		version: segmentVersion, segmentBytes: uint64(j.o.SegmentBytes), seq: s.seq, generation: s.generation,
		diskID: j.o.DiskID, prevEnd: j.end, syncedEnd: j.synced,
	}
	// Stop appending to j.cur. Once either header copy is written, recovery ignores later frames in
	// j.cur, even if writing the other copy fails with ENOSPC.
	j.activating = true
	if err := writeHeaders(s.file, h.page(), j.o.SegmentBytes); disk.IsNoSpace(err) {
		return fmt.Errorf("%w: activate %s: %w", ErrNoSpace, s.name, err)
	} else if err != nil {
		return j.failLocked("activate", s.name, err)
	}
	j.ready, j.activating = nil, false
	j.next = s.seq + 1
	j.cur = s
	j.segs = append(j.segs, s)
	j.dirty = append(j.dirty, s)
	s.prevEnd = j.end
	s.end = j.o.firstFrame(s.seq)
	j.end = s.end
	return nil
}

// write writes a frame at j.end. Parts that fit in the scratch buffer are copied behind the header.
// Of longer parts, the whole pages are written directly. j.mu must be held.
func (j *Journal) write(h frameHeader, parts [][]byte) error {
	crc := bodySeed(j.cur.generation, j.end)
	for _, p := range parts {
		crc = crc32.Update(crc, castagnoli, p)
	}
	h.bodyCRC = crc
	h.syncedEnd = j.synced
	buf := j.buf[:frameHeaderBytes]
	h.encode(buf, j.cur.generation, j.end)
	off := int64(j.end - j.cur.base)
	for _, p := range parts {
		if len(buf)+len(p) <= copyBytes {
			buf = append(buf, p...)
			continue
		}
		head := min(len(p), toPageEnd(off+int64(len(buf))))
		direct := (len(p) - head) / pageBytes * pageBytes
		buf = append(buf, p[:head]...)
		if err := j.writePadded(buf, off); err != nil {
			return err
		}
		off += int64(len(buf))
		if err := j.writeAt(p[head:head+direct], off); err != nil {
			return err
		}
		off += int64(direct)
		buf = append(buf[:0], p[head+direct:]...)
	}
	return j.writePadded(buf, off)
}

// toPageEnd returns the number of bytes from a file offset to the next page boundary.
func toPageEnd(off int64) int { return int(-off & (pageBytes - 1)) }

// writePadded writes a prefix of j.buf like writeAt. If the write ends in a page that no append has
// written yet, it fills that page with zeros. The kernel would otherwise read the page from the
// disk, unless it is still cached, and the append would wait for that read. j.mu must be held.
func (j *Journal) writePadded(buf []byte, off int64) error {
	if end := off + int64(len(buf)); end > j.cur.written && len(buf) > 0 {
		n, padding := len(buf), toPageEnd(end)
		buf = slices.Grow(buf, padding)[:n+padding]
		clear(buf[n:])
	}
	return j.writeAt(buf, off)
}

// writeAt writes to the current segment, past the end of the log. j.mu must be held.
func (j *Journal) writeAt(p []byte, off int64) error {
	if len(p) == 0 {
		return nil
	}
	n, err := j.cur.file.WriteAt(p, off)
	j.cur.written = max(j.cur.written, off+int64(n))
	if disk.IsNoSpace(err) {
		if to := j.cur.base + LSN(off) + LSN(n); to > j.end {
			j.torn = to
		}
		return fmt.Errorf("%w: append to %s: %w", ErrNoSpace, j.cur.name, err)
	}
	if err != nil {
		return j.failLocked("append", j.cur.name, err)
	}
	return nil
}

// AppendPayload appends a KindPayload or KindPlaced frame. It does not copy a long record, and it
// does not allocate for a KindPayload frame.
func (j *Journal) AppendPayload(group, replica uint64, p Payload) (LSN, error) {
	head := j.heads.Get().(*[headBytes]byte)
	defer j.heads.Put(head)
	return j.Append(p.Kind(), group, replica, p.appendHeader(head[:0]), p.Record)
}

// AppendBinding appends a KindBinding frame.
func (j *Journal) AppendBinding(group, replica uint64, b Binding) (LSN, error) {
	head := j.heads.Get().(*[headBytes]byte)
	defer j.heads.Put(head)
	return j.Append(KindBinding, group, replica, b.AppendTo(head[:0]))
}

// AppendHardState appends a KindHardState frame.
func (j *Journal) AppendHardState(group, replica uint64, h HardState) (LSN, error) {
	head := j.heads.Get().(*[headBytes]byte)
	defer j.heads.Put(head)
	return j.Append(KindHardState, group, replica, h.AppendTo(head[:0]))
}

// AppendEntry appends a KindEntry frame.
func (j *Journal) AppendEntry(group, replica uint64, e Entry) (LSN, error) {
	head := j.heads.Get().(*[headBytes]byte)
	defer j.heads.Put(head)
	return j.Append(KindEntry, group, replica, e.appendHeader(head[:0]), e.Data)
}
