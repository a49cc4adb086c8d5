package check

import (
	"fmt"
	"path/filepath"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/internal/replication/journal"
)

// frameCheck checks individual frames of a journal.
type frameCheck struct {
	*scope
	dir          string
	segmentBytes int64
}

// place returns the segment file and a description of the frame's position in that file.
func (c *frameCheck) place(at journal.LSN) (file, where string) {
	seq := uint64(at) / uint64(c.segmentBytes)
	return filepath.Join(c.dir, fmt.Sprintf("%016x.seg", seq)), fmt.Sprintf("offset %d (LSN %d)", uint64(at)%uint64(c.segmentBytes), uint64(at))
}

// visit reports the problems of a frame that can be detected without the volume key. A body that
// cannot be decoded is reported by recovery.Histories, which ends the scan.
func (c *frameCheck) visit(f journal.Frame) {
	p, ok, err := journal.PayloadOf(f)
	if !ok || err != nil {
		return
	}
	file, where := c.place(f.LSN)
	h, err := record.DecodeHeader(p.Record)
	if err != nil {
		c.find(file, "record", where, "cannot decode record %d/%d/%d: %v", p.Epoch, p.Incarnation, p.Seq, err)
		return
	}
	if want := (record.Name{Epoch: record.Epoch(p.Epoch), Incarnation: record.Incarnation(p.Incarnation), Seq: record.Seq(p.Seq)}); h.Name != want {
		c.find(file, "record", where, "record ID %v does not match the frame's ID %v", h.Name, want)
	}
}

// record reports the problems of a decoded record.
func (c *frameCheck) record(at journal.LSN, r *record.Record, err error) {
	file, where := c.place(at)
	if err != nil {
		c.find(file, "record", where, "cannot decode: %v", err)
		return
	}
	for i := range r.Muts {
		if _, err := meta.ParseKey(r.Muts[i].Key); err != nil {
			c.find(file, "record", where, "%v: mutation %d: %v", r.Name, i, err)
		}
	}
	for i := range r.Ops {
		c.blocks(file, where, r.Name, &r.Ops[i])
	}
}

func (c *frameCheck) blocks(file, where string, n record.Name, o *record.BlockOp) {
	if o.Data == nil {
		return // placed content is in the arena and is verified there while a blob uses it
	}
	for i := range o.Seals {
		if record.Checksum(o.Data[i*record.BlockSize:(i+1)*record.BlockSize]) != o.Seals[i].CRC {
			c.find(file, "record", where, "%v: checksum mismatch in blob %d block %d", n, o.Blob, o.First+uint32(i))
		}
	}
}
