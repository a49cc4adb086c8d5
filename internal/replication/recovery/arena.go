package recovery

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"

	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/internal/replication/journal"
)

// Arena returns a journal.Arena that reads the placed content of the replicas in a disk directory.
// When the journal restarts its scan, the histories are cleared and again is called.
func (hs Histories) Arena(fsys disk.FS, dir string, again func()) journal.Arena {
	return &arenas{fs: fsys, dir: dir, again: func() {
		clear(hs)
		again()
	}}
}

// arenas reads the arena content that journal frames refer to, for journal.Open and journal.Scan.
// It needs no keys and works before the stores are open.
type arenas struct {
	fs    disk.FS
	dir   string
	again func()
}

// Again implements journal.Arena. It discards the frames visited so far.
func (a *arenas) Again() { a.again() }

// Verify implements journal.Arena. Frames of a replica that has been deleted always pass.
func (a *arenas) Verify(_, replica uint64, placed []journal.Placement) (bool, error) {
	f, err := a.fs.Open(diskdir.ArenaPath(a.dir, diskdir.ID(replica)))
	if errors.Is(err, fs.ErrNotExist) {
		return true, nil
	}
	if err != nil {
		return false, err
	}
	good := true
	for _, p := range placed {
		var ok bool
		if _, ok, err = readPlaced(f, p); err != nil || !ok {
			good = false
			break
		}
	}
	return good, errors.Join(err, f.Close())
}

// Harden implements journal.Arena.
func (a *arenas) Harden(_, replica uint64, placed []journal.Placement) (err error) {
	path := diskdir.ArenaPath(a.dir, diskdir.ID(replica))
	if _, err := a.fs.Stat(path); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	f, err := a.fs.OpenReadWrite(path, disk.Category)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	for _, p := range placed {
		b, good, err := readPlaced(f, p)
		if err == nil && !good {
			err = fmt.Errorf("arena slot %d changed while it was read", p.Slot)
		}
		if err == nil {
			err = disk.Harden(f, b, placedOffset(p))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// readPlaced reads placed content and reports whether it matches the checksum in its frame.
func readPlaced(f disk.File, p journal.Placement) ([]byte, bool, error) {
	b := make([]byte, int(p.Count)*record.BlockSize)
	n, err := f.ReadAt(b, placedOffset(p))
	if n < len(b) && !errors.Is(err, io.EOF) {
		return nil, false, fmt.Errorf("read arena slot %d: %w", p.Slot, err)
	}
	sum := uint32(0)
	for i := 0; i < n; i += record.BlockSize {
		sum = addSum(sum, record.Checksum(b[i:min(n, i+record.BlockSize)]))
	}
	return b, n == len(b) && sum == p.Sum, nil
}

func placedOffset(p journal.Placement) int64 {
	return int64(p.Slot)*record.ChunkSize + int64(p.First)*record.BlockSize
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Sum returns a checksum over the checksums of blocks. A journal frame stores it to verify its
// content in the arena.
func Sum(seals []record.Seal) uint32 {
	sum := uint32(0)
	for i := range seals {
		sum = addSum(sum, seals[i].CRC)
	}
	return sum
}

func addSum(sum, crc uint32) uint32 {
	var b [4]byte
	binary.LittleEndian.PutUint32(b[:], crc)
	return crc32.Update(sum, castagnoli, b[:])
}
