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

// promise is the space that fallocate has given to a file: nobody else gets it. Blocks get content later, which costs nothing more then, so only
// what has none counts beside the content.
//
// A record has no place for it that older replicas would take, except one: it is kept as an extended attribute of the root directory that nobody
// can set or see, one for each file that was promised something. Its value are the runs alone. How many of their blocks are empty is counted when
// the volume is opened, so that an owner of an older version, which knows nothing of it, breaks nothing but the promise.
type reservation struct {
	runs      []run // in order, apart from each other
	unwritten uint64
}

// run is [from, to) in blocks of a file.
type run struct{ from, to uint64 }

const (
	reservationPrefix = "remora.promised."
	maxRuns           = 2048 // of a promise: 32 KiB
)

// isPromise tells whether an extended attribute is a promise.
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

// has tells whether a block was promised.
func (p *reservation) has(block uint64) bool {
	i, _ := slices.BinarySearchFunc(p.runs, block, func(r run, b uint64) int {
		if r.to <= b {
			return -1
		}
		return 1 // the first that ends behind it
	})
	return i < len(p.runs) && p.runs[i].from <= block
}

// with returns the runs with r, or without it.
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

// promised is what a change leaves of a file's promise.
type reservationChange struct {
	ino meta.Ino
	reservation
}

// promise returns the newest promise to a file, this change included; nil if there is none. A file without one costs no more than a look.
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

// startPromised says whether a file was promised its first block. Small content goes there then: inline it
// would need room beside the promise.
func (c *change) firstBlockReserved(ino meta.Ino) bool {
	p := c.reservation(ino)
	return p != nil && p.has(0)
}

// spend counts blocks of a promise that get content, or lose it if n is negative.
func (c *change) consumeReserved(p *reservation, n int64) {
	p.unwritten = uint64(int64(p.unwritten) - n)
	c.unwritten -= n
}

// setPromise gives a file other runs.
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

// emptyOf is how many blocks of runs have no content.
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

// keepPromises forgets those of which all has content.
func (c *change) dropFullReservations() {
	for i := range c.reservations {
		if p := &c.reservations[i]; p.unwritten == 0 && len(p.runs) > 0 {
			p.runs = nil
			c.delete(reservationKey(p.ino))
		}
	}
}

// allocate promises a file what it has not got of [off, off+n); ENOSPC if the volume has no room for that.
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

// release takes back what was promised of [off, end) of a file, whole blocks only. Where that would make too many runs of it, the promise stays.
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

// refreshPromises makes the change's promises those of the volume.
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

// used is how many bytes of the volume are not free: content, and what was promised. fs.mu must be held, for reading at least.
func (fs *FS) used() uint64 { return fs.counters.Used + uint64(fs.unwritten)*record.BlockSize }

// attr is an inode as stat shows it: with what was promised. fs.mu must be held, for reading at least.
func (fs *FS) attr(ino meta.Ino, in meta.Inode) Attr {
	if len(fs.reservations) > 0 {
		in.Blocks += fs.reservations[ino].unwritten
	}
	return Attr{Ino: ino, Inode: in, Mapped: fs.mappedFiles.has(ino)}
}

// loadPromises reads what was promised, and takes back what was promised to files that an owner of an older version has removed.
func (fs *FS) loadReservations() error {
	fs.mu.Lock()
	defer fs.mu.Unlock()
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
