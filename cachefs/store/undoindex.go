package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/disk"
)

// The index of an undo log locates the preserved blocks of each blob as a list of runs. Only the newest
// maxRuns runs of a blob are in memory, and older ones are in a spillFile. The memory of the index
// therefore depends on the number of changed chunks, and not on the size of the log.
const (
	maxRuns    = 8
	spillEntry = 8 * (1 + maxRuns)
)

// changedBlocks lists the blocks of a blob that have changed since the state was frozen.
type changedBlocks struct {
	blocks  meta.Bitmap
	runs    []undoRun
	spilled int64 // end of the blob's newest entry in the spillFile, or 0
}

// undoRun locates consecutive blocks of a blob that are also consecutive in the undo file. It holds
// the page in the file (48 bits), the first block (8 bits) and the number of blocks minus 1 (8 bits).
type undoRun uint64

func (r undoRun) decode() (page int64, first, count uint32) {
	return int64(r >> 16), uint32(r >> 8 & 0xff), uint32(r&0xff) + 1
}

// add notes that a block is preserved in a page of the undo file. Readers may hold copies of c, so the
// last run is extended only if extend is set, which means that the same batch has added it.
func (c *changedBlocks) add(block uint32, page int64, extend bool, spill *spillFile) error {
	c.blocks.Set(block)
	if extend {
		last := &c.runs[len(c.runs)-1]
		if at, first, count := last.decode(); first+count == block && at+int64(count) == page {
			*last++
			return nil
		}
	}
	if len(c.runs) == maxRuns {
		end, err := spill.append(c.spilled, c.runs)
		if err != nil {
			return fmt.Errorf("write the index of the undo log: %w", err)
		}
		c.runs, c.spilled = nil, end
	}
	c.runs = append(c.runs, undoRun(page)<<16|undoRun(block)<<8)
	return nil
}

// spillFile is an unlinked temporary file. Each entry has the end of the same blob's previous entry,
// and maxRuns runs. The file is never synced, because undoLog.open rebuilds the index. Wrong content
// would only locate blocks that do not match their seals.
type spillFile struct {
	fs   disk.FS
	path string
	file disk.File // nil until the first entry
	end  int64
}

// append writes an entry, and returns its end.
func (f *spillFile) append(previous int64, runs []undoRun) (end int64, err error) {
	if f.file == nil {
		file, err := f.fs.OpenReadWrite(f.path, disk.Category)
		if err != nil {
			return 0, err
		}
		if err := f.fs.Remove(f.path); err != nil {
			return 0, errors.Join(err, file.Close())
		}
		f.file = file
	}
	entry := binary.LittleEndian.AppendUint64(make([]byte, 0, spillEntry), uint64(previous))
	for _, r := range runs {
		entry = binary.LittleEndian.AppendUint64(entry, uint64(r))
	}
	_, err = f.file.WriteAt(entry, f.end)
	f.end += spillEntry
	return f.end, err
}

// runs returns all runs of c, except those that cannot be read.
func (f *spillFile) runs(c changedBlocks) []undoRun {
	runs := slices.Clip(c.runs)
	var entry [spillEntry]byte
	for end := c.spilled; end > 0; {
		if n, _ := f.file.ReadAt(entry[:], end-spillEntry); n < spillEntry {
			break
		}
		for b := range slices.Chunk(entry[8:], 8) {
			r := undoRun(binary.LittleEndian.Uint64(b))
			if _, first, count := r.decode(); first+count <= record.ChunkBlocks {
				runs = append(runs, r)
			}
		}
		end = min(int64(binary.LittleEndian.Uint64(entry[:])), end-spillEntry)
	}
	return runs
}

func (f *spillFile) close() error {
	if f.file == nil {
		return nil
	}
	return f.file.Close()
}
