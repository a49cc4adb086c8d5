package cachefs

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
)

// reservation is the space that fallocate has set aside for a file. Writing to a reserved block
// needs no additional space, so only reserved blocks without data count as used, in addition to the
// file's data.
//
// Older replicas would reject a new kind of key, so each reservation is stored as a hidden extended
// attribute of the root directory. The value holds only the block ranges. The number of unwritten
// blocks is recomputed when the volume is opened, so an older owner that ignores reservations can
// violate them but cannot corrupt the accounting.
type reservation struct {
	runs      []run // sorted, and neither overlapping nor adjacent
	unwritten uint64
}

// run is the range [from, to) of a file's blocks.
type run struct{ from, to uint64 }

const (
	reservationPrefix = "remora.promised."
	maxRuns           = 2048 // runs per reservation, which encode to 32 KiB
)

// isReservation reports whether name is the hidden extended attribute of a reservation.
func isReservation(name string) bool { return strings.HasPrefix(name, reservationPrefix) }

func reservationKey(ino meta.Ino) []byte {
	return meta.XattrKey(meta.Root, reservationPrefix+strconv.FormatUint(uint64(ino), 16))
}

func (p *reservation) encode() []byte {
	var b []byte
	for _, r := range p.runs {
		b = binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(b, r.from), r.to)
	}
	return b
}

func decodeRuns(b []byte) ([]run, error) {
	if len(b) == 0 || len(b)%16 != 0 {
		return nil, fmt.Errorf("%w: fallocate reservation has invalid length %d", meta.ErrMalformed, len(b))
	}
	var runs []run
	for ; len(b) > 0; b = b[16:] {
		r := run{binary.LittleEndian.Uint64(b), binary.LittleEndian.Uint64(b[8:])}
		if r.from >= r.to || r.to > MaxFileSize/record.BlockSize || len(runs) > 0 && r.from <= runs[len(runs)-1].to {
			return nil, fmt.Errorf("%w: fallocate reservation has invalid block range %d to %d", meta.ErrMalformed, r.from, r.to)
		}
		runs = append(runs, r)
	}
	return runs, nil
}

// has reports whether a block is reserved.
func (p *reservation) has(block uint64) bool {
	i, _ := slices.BinarySearchFunc(p.runs, block, func(r run, b uint64) int {
		if r.to <= b {
			return -1
		}
		return 1 // find the first run that ends after the block
	})
	return i < len(p.runs) && p.runs[i].from <= block
}

// with returns the reservation's runs with r added if in is true, or with r removed otherwise.
func (p *reservation) with(r run, in bool) []run {
	var runs []run
	for _, o := range p.runs {
		switch {
		case o.to < r.from || o.from > r.to || !in && (o.to == r.from || o.from == r.to):
			runs = append(runs, o)
		case in:
			r.from, r.to = min(r.from, o.from), max(r.to, o.to)
		default:
			if o.from < r.from {
				runs = append(runs, run{o.from, r.from})
			}
			if o.to > r.to {
				runs = append(runs, run{r.to, o.to})
			}
		}
	}
	if in {
		at, _ := slices.BinarySearchFunc(runs, r, func(a, b run) int { return int(min(max(int64(a.from)-int64(b.from), -1), 1)) })
		runs = slices.Insert(runs, at, r)
	}
	return runs
}

// reservationChange is a file's reservation as modified by a change.
type reservationChange struct {
	ino meta.Ino
	reservation
}

// reservation returns a file's newest reservation, including this change's modifications, or nil if
// there is none. For files without a reservation, it costs one map lookup.
func (c *change) reservation(ino meta.Ino) *reservation {
	for i := range c.reservations {
		if c.reservations[i].ino == ino {
			return &c.reservations[i].reservation
		}
	}
	p, ok := c.fs.reservations[ino]
	if !ok {
		return nil
	}
	c.reservations = append(c.reservations, reservationChange{ino, p})
	return &c.reservations[len(c.reservations)-1].reservation
}

// firstBlockReserved reports whether block 0 of a file is reserved. If so, small files use that
// block, because inline data would need space in addition to the reservation.
func (c *change) firstBlockReserved(ino meta.Ino) bool {
	p := c.reservation(ino)
	return p != nil && p.has(0)
}

// consumeReserved accounts for n reserved blocks that receive data, or that lose their data if n is
// negative.
func (c *change) consumeReserved(p *reservation, n int64) {
	p.unwritten = uint64(int64(p.unwritten) - n)
	c.unwritten -= n
}

// setReservation replaces the runs of a file's reservation.
func (c *change) setReservation(ino meta.Ino, runs []run) error {
	p := c.reservation(ino)
	if p == nil {
		if len(runs) == 0 {
			return nil
		}
		c.reservations = append(c.reservations, reservationChange{ino: ino})
		p = &c.reservations[len(c.reservations)-1].reservation
	}
	unwritten, err := c.fs.view.unwrittenBlocks(ino, runs)
	if err != nil {
		return err
	}
	c.consumeReserved(p, int64(p.unwritten)-int64(unwritten))
	p.runs = runs
	if len(runs) == 0 {
		c.delete(reservationKey(ino))
	} else {
		c.set(reservationKey(ino), p.encode())
	}
	return nil
}

// unwrittenBlocks returns the number of blocks in runs that have no data.
func (v *view) unwrittenBlocks(ino meta.Ino, runs []run) (unwritten uint64, err error) {
	for _, r := range runs {
		n, err := v.missing(ino, r.from*record.BlockSize, (r.to-r.from)*record.BlockSize)
		if err != nil {
			return 0, err
		}
		unwritten += n
	}
	return unwritten, nil
}

// dropFullReservations deletes the reservations whose blocks have all been written.
func (c *change) dropFullReservations() {
	for i := range c.reservations {
		if p := &c.reservations[i]; p.unwritten == 0 && len(p.runs) > 0 {
			p.runs = nil
			c.delete(reservationKey(p.ino))
		}
	}
}

// allocate reserves the blocks in the byte range [off, off+n) that have no data. It returns ENOSPC
// if the volume's size would be exceeded.
func (c *change) allocate(ino meta.Ino, off, n uint64) error {
	if missing, err := c.fs.view.missing(ino, off, n); err != nil || missing == 0 {
		return err
	}
	p := c.reservation(ino)
	if p == nil {
		p = &reservation{}
	}
	runs := p.with(run{off / record.BlockSize, (off + n + record.BlockSize - 1) / record.BlockSize}, true)
	if len(runs) > maxRuns {
		return syscall.ENOSPC
	}
	if err := c.setReservation(ino, runs); err != nil {
		return err
	}
	if c.counters.Used+uint64(c.unwritten)*record.BlockSize > c.fs.cfg.Size {
		return syscall.ENOSPC
	}
	return nil
}

// release releases the reserved blocks that lie entirely within the byte range [off, end). If that
// would split the reservation into more than maxRuns runs, the reservation is left unchanged.
func (c *change) release(ino meta.Ino, off, end uint64) error {
	p := c.reservation(ino)
	r := run{(off + record.BlockSize - 1) / record.BlockSize, end / record.BlockSize}
	if p == nil || r.from >= r.to {
		return nil
	}
	if runs := p.with(r, false); len(runs) <= maxRuns && !slices.Equal(runs, p.runs) {
		return c.setReservation(ino, runs)
	}
	return nil
}

// refreshReservations copies the change's reservations into the FS.
func (c *change) refreshReservations() {
	for _, p := range c.reservations {
		if len(p.runs) == 0 {
			delete(c.fs.reservations, p.ino)
		} else {
			c.fs.reservations[p.ino] = p.reservation
		}
	}
	c.fs.unwritten = c.unwritten
}

// used returns the number of bytes that hold data or are reserved. fs.mu must be held at least for
// reading.
func (fs *FS) used() uint64 { return fs.counters.Used + uint64(fs.unwritten)*record.BlockSize }

// attr returns the attributes that stat reports, with reserved blocks included in the block count.
// fs.mu must be held at least for reading.
func (fs *FS) attr(ino meta.Ino, in meta.Inode) Attr {
	if len(fs.reservations) > 0 {
		in.Blocks += fs.reservations[ino].unwritten
	}
	return Attr{Ino: ino, Inode: in, Mapped: fs.mappedFiles.has(ino)}
}

// loadReservations reads all reservations. It deletes the reservations of files that an older
// version, which ignores reservations, has removed.
func (fs *FS) loadReservations() error {
	fs.changeMu.Lock()
	defer fs.changeMu.Unlock()
	c := fs.begin(&Caller{})
	lower, upper := meta.XattrRange(meta.Root)
	err := fs.view.scan(lower, upper, func(key, value []byte) (bool, error) {
		name, ok := strings.CutPrefix(meta.XattrName(key), reservationPrefix)
		if !ok {
			return true, nil
		}
		ino, err := strconv.ParseUint(name, 16, 64)
		if err != nil {
			return false, fmt.Errorf("%w: fallocate reservation has invalid inode number %q", meta.ErrMalformed, name)
		}
		p := reservation{}
		if p.runs, err = decodeRuns(value); err != nil {
			return false, err
		}
		fs.reservations[meta.Ino(ino)] = p
		return true, nil
	})
	if err != nil {
		return err
	}
	for ino, p := range fs.reservations {
		_, err := fs.view.inode(ino)
		if errors.Is(err, syscall.ESTALE) {
			delete(fs.reservations, ino)
			c.delete(reservationKey(ino))
			continue
		}
		if err == nil {
			p.unwritten, err = fs.view.unwrittenBlocks(ino, p.runs)
		}
		if err != nil {
			return err
		}
		fs.reservations[ino] = p
		fs.unwritten += int64(p.unwritten)
	}
	c.unwritten = fs.unwritten
	if len(c.rec.Muts) == 0 {
		return nil
	}
	return c.commit(nil)
}
