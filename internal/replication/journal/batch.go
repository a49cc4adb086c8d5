package journal

import (
	"hash/crc32"
)

// Piece describes one frame for AppendAll.
type Piece struct {
	Kind  Kind
	Parts [][]byte // concatenated to form the body
	At    LSN      // position of the frame; set by AppendAll
}

// Bytes returns the space that the frame occupies in a segment.
func (p Piece) Bytes() int {
	n := 0
	for _, part := range p.Parts {
		n += len(part)
	}
	return int(frameBytes(n))
}

// BatchBytes is the maximum number of bytes that AppendAll combines into one write.
const BatchBytes = copyBytes

// AppendAll appends the frames in order and returns the end of the last one. Small frames are
// combined into one write, and frames of other callers never come between the frames of one write.
// After an error, a prefix of the frames may be in the log.
func (j *Journal) AppendAll(group, replica uint64, pieces []Piece) (end LSN, err error) {
	for len(pieces) > 0 {
		n, bytes := 0, 0
		for n < len(pieces) && pieces[n].Kind.known() && bytes+pieces[n].Bytes() <= BatchBytes {
			bytes += pieces[n].Bytes()
			n++
		}
		if n > 1 {
			end, err = j.appendBatch(group, replica, pieces[:n], LSN(bytes))
		} else { // a single frame, a large frame, or a kind that Append rejects
			n = 1
			end, err = j.Append(pieces[0].Kind, group, replica, pieces[0].Parts...)
		}
		if err != nil {
			return 0, err
		}
		at := end
		for i := n - 1; i >= 0; i-- {
			at -= LSN(pieces[i].Bytes())
			pieces[i].At = at
		}
		pieces = pieces[n:]
	}
	return end, nil
}

func (j *Journal) appendBatch(group, replica uint64, pieces []Piece, size LSN) (LSN, error) {
	for {
		end, done, err := j.tryBatch(group, replica, pieces, size)
		if done || err != nil {
			return end, j.cleanUpNoSpace(err)
		}
		if err := j.Prepare(); err != nil {
			return 0, err
		}
	}
}

// tryBatch is like tryAppend, but writes multiple frames at once.
func (j *Journal) tryBatch(group, replica uint64, pieces []Piece, size LSN) (end LSN, done bool, err error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if done, err := j.ensureSpace(size); !done || err != nil {
		return 0, false, err
	}
	if err := j.writeBatch(group, replica, pieces); err != nil {
		return 0, false, err
	}
	return j.end, true, nil
}

// writeBatch appends frames that fit into the current segment. j.mu must be held.
func (j *Journal) writeBatch(group, replica uint64, pieces []Piece) error {
	buf, at := j.buf[:0], j.end
	for _, p := range pieces {
		from := len(buf)
		buf = buf[:from+frameHeaderBytes]
		h := frameHeader{kind: p.Kind, version: frameVersion, group: group, replica: replica, syncedEnd: j.synced, bodyCRC: bodySeed(j.cur.generation, at)}
		for _, part := range p.Parts {
			h.bodyBytes += uint32(len(part))
			h.bodyCRC = crc32.Update(h.bodyCRC, castagnoli, part)
			buf = append(buf, part...)
		}
		h.encode(buf[from:], j.cur.generation, at)
		whole := from + int(frameBytes(int(h.bodyBytes)))
		clear(buf[len(buf):whole]) // zero the padding, which may hold stale bytes
		buf = buf[:whole]
		at = j.end + LSN(whole)
	}
	if err := j.writePadded(buf, int64(j.end-j.cur.base)); err != nil {
		return err
	}
	j.end = at
	j.cur.end = j.end
	j.trackSyncMark(markFrame{synced: j.synced, end: j.end})
	for _, p := range pieces {
		j.last.appended(p.Kind, group, replica, p.Parts)
	}
	return nil
}
