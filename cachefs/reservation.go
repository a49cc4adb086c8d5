package cachefs

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"syscall"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
)

// reservation is the space that fallocate has set aside for a file. Writing to a reserved block
// needs no additional space, so only reserved blocks without data count as used, in addition to the
// file's data.
//
// Older replicas would reject a new kind of key, so each page of a reservation is stored as a
// hidden extended attribute of the root directory. The value holds only the block ranges. The number
// of unwritten blocks is recomputed when the volume is opened, so an older owner that ignores or
// deletes reservations can violate them but cannot corrupt the accounting.
type reservation struct {
	runSet
	unwritten uint64
	weight    int // of the runSet
}

// All reservations are held in memory and read at Open, so their total weight is limited. A run weighs 1.
const (
	fileWeight           = 128
	maxReservationWeight = 16384 * (fileWeight + 1)
)

func (s runSet) weight() int {
	weight := min(len(s), 1) * fileWeight
	for _, p := range s {
		weight += len(p.runs)
	}
	return weight
}

// tooHeavy reports whether replacing a reservation with a set would exceed maxReservationWeight.
func (fs *FS) tooHeavy(p reservation, set runSet) bool {
	added := set.weight() - p.weight
	return added > 0 && fs.reservationWeight+added > maxReservationWeight
}

const (
	reservationPrefix = "remora.promised."
	// pageShift is the position of the page ID in the number that ends an attribute's name. The
	// lower bits are the inode number.
	pageShift = 50
)

func reservationKey(ino meta.Ino, page uint16) []byte {
	return meta.XattrKey(meta.Root, reservationPrefix+strconv.FormatUint(uint64(page)<<pageShift|uint64(ino), 16))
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

// storePages adds the changed pages of a file's reservation to the record.
func (c *change) storePages(ino meta.Ino, pages []runPage) {
	for _, p := range pages {
		if len(p.runs) == 0 {
			c.delete(reservationKey(ino, p.id))
		} else {
			c.set(reservationKey(ino, p.id), p.runs.encode())
		}
	}
}

// deletePages adds the deletion of a file's whole reservation to the record.
func (c *change) deletePages(ino meta.Ino, set runSet) {
	for _, p := range set {
		c.delete(reservationKey(ino, p.id))
	}
}

// blocksOf returns the blocks that n bytes at off touch.
func blocksOf(off, n uint64) run {
	return run{off / record.BlockSize, (off + n + record.BlockSize - 1) / record.BlockSize}
}

// missing returns the number of a file's blocks in the runs that have no data.
func (s *scanner) missing(ino meta.Ino, all ...run) (missing uint64, _ error) {
	for _, r := range all {
		missing += r.to - r.from
		lower, upper := meta.ChunkKey(ino, r.from/record.ChunkBlocks), meta.ChunkKey(ino, chunks(r.to*record.BlockSize))
		err := s.scan(lower, upper, func(key, value []byte) (bool, error) {
			ch, err := meta.DecodeChunk(value)
			start := meta.ChunkIndex(key) * record.ChunkBlocks
			if from, to := max(r.from, start), min(r.to, start+record.ChunkBlocks); to-from < record.ChunkBlocks {
				ch.Blocks = ch.Blocks.And(meta.BitmapOf(uint32(from-start), uint32(to-from)))
			}
			missing -= uint64(ch.Blocks.Count())
			return err == nil, err
		})
		if err != nil {
			return 0, err
		}
	}
	return missing, nil
}

// dropFullReservations deletes the reservations whose blocks have all been written, except those
// that the change has just made.
func (c *change) dropFullReservations() {
	for i := range c.reservations {
		if p := &c.reservations[i]; p.unwritten == 0 && !c.keepsReservations {
			c.deletePages(p.ino, p.runSet)
			p.runSet = nil
		}
	}
}

// reservationEdit is a planned change to a file's reservation. Planning it is a long operation, so
// the file must be claimed. The zero value changes nothing.
type reservationEdit struct {
	runEdit
	added int64 // the change in the number of reserved blocks without data
}

// planAllocation plans to reserve the byte range [off, off+n). Unless always is true, a range without
// holes needs no reservation.
func (fs *FS) planAllocation(ino meta.Ino, off, n uint64, always bool) (reservationEdit, error) {
	s, p, r := fs.fileScanner(ino), fs.reservations[ino], blocksOf(off, n)
	missing, err := s.missing(ino, r)
	if err != nil || missing == 0 && !always {
		return reservationEdit{}, err
	}
	reserved, err := s.missing(ino, p.within(r)...)
	edit, ok := p.edit(r, true, maxPages)
	if err == nil && !ok {
		err = syscall.ENOSPC
	} else if err == nil && fs.tooHeavy(p, edit.set) {
		err = syscall.EOPNOTSUPP // which makes posix_fallocate write zeros instead
	}
	return reservationEdit{edit, int64(missing - reserved)}, err
}

// planRelease plans to release the reserved blocks that lie entirely within the byte range [off, end).
// If the reservation cannot hold the additional run that this leaves, it stays unchanged.
func (fs *FS) planRelease(ino meta.Ino, off, end uint64) (reservationEdit, error) {
	p, r := fs.reservations[ino], run{(off + record.BlockSize - 1) / record.BlockSize, end / record.BlockSize}
	if r.from >= r.to {
		return reservationEdit{}, nil
	}
	parts := p.within(r)
	edit, ok := p.edit(r, false, maxPages)
	switch {
	case len(parts) == 0 || !ok || fs.tooHeavy(p, edit.set):
		return reservationEdit{}, nil
	case len(edit.set) == 0:
		return p.releaseAll(), nil
	}
	released, err := fs.fileScanner(ino).missing(ino, parts...)
	return reservationEdit{edit, -int64(released)}, err
}

// releaseAll plans to delete the reservation.
func (p reservation) releaseAll() reservationEdit {
	edit := reservationEdit{added: -int64(p.unwritten)}
	for _, page := range p.runSet {
		edit.changed = append(edit.changed, runPage{id: page.id})
	}
	return edit
}

// editReservation adds a planned edit to the change. It must precede the change's block operations.
func (c *change) editReservation(ino meta.Ino, edit reservationEdit) {
	if len(edit.changed) == 0 {
		return
	}
	if c.reservation(ino) == nil {
		c.reservations = append(c.reservations, reservationChange{ino: ino})
	}
	p := c.reservation(ino)
	c.consumeReserved(p, -edit.added)
	p.runSet, p.weight = edit.set, edit.set.weight()
	c.storePages(ino, edit.changed)
}

// allocate is like editReservation, but returns ENOSPC if the edit exceeds the volume's size.
func (c *change) allocate(ino meta.Ino, edit reservationEdit) error {
	if c.editReservation(ino, edit); c.exceedsSize(c.counters.Used) {
		return syscall.ENOSPC
	}
	return nil
}

// refreshReservations copies the change's reservations into the FS.
func (c *change) refreshReservations() {
	for _, p := range c.reservations {
		c.fs.reservationWeight -= c.fs.reservations[p.ino].weight
		if len(p.runSet) == 0 {
			delete(c.fs.reservations, p.ino)
		} else {
			c.fs.reservationWeight += p.weight
			c.fs.reservations[p.ino] = p.reservation
		}
	}
	c.fs.unwritten = c.unwritten
}

// used returns the number of bytes that hold data or attributes, or are reserved. fs.mu must be held
// at least for reading.
func (fs *FS) used() uint64 {
	return fs.counters.Used + fs.xattrs.bytes + uint64(fs.unwritten)*record.BlockSize
}

// attr returns the attributes that stat reports, with reserved blocks included in the block count.
// fs.mu must be held at least for reading.
func (fs *FS) attr(ino meta.Ino, in meta.Inode) Attr {
	if len(fs.reservations) > 0 {
		in.Blocks += fs.reservations[ino].unwritten
	}
	a := Attr{Ino: ino, Inode: in}
	fs.mappedFiles.describe(&a)
	return a
}

// loadReservations reads all reservations. It deletes the reservations of files that an older
// version, which ignores reservations, has removed.
func (fs *FS) loadReservations() error {
	fs.changeMu.Lock()
	defer fs.changeMu.Unlock()
	sets, err := fs.view.reservedRuns()
	if err != nil {
		return err
	}
	removed := map[meta.Ino]runSet{}
	for ino, set := range sets {
		in, err := fs.view.inode(ino)
		if errors.Is(err, syscall.ESTALE) {
			removed[ino] = set
			continue
		}
		p := reservation{runSet: set, weight: set.weight()}
		if err == nil {
			p.unwritten, err = fs.view.unwrittenBlocks(ino, &in, set)
		}
		if err != nil {
			return err
		}
		fs.reservations[ino] = p
		fs.reservationWeight += p.weight
		fs.unwritten += int64(p.unwritten)
	}
	for ino, set := range removed {
		c := fs.begin(&Caller{})
		c.deletePages(ino, set)
		if err := c.commit(nil); err != nil {
			return err
		}
	}
	return nil
}

// unwrittenBlocks returns the number of blocks in a reservation that have no data. If most of the file
// is reserved, it reads only the chunks outside the reservation.
func (v *view) unwrittenBlocks(ino meta.Ino, in *meta.Inode, set runSet) (uint64, error) {
	const fileBlocks = MaxFileSize / record.BlockSize
	s, all := scanner{view: v, pause: func() error { return nil }}, set.within(run{0, fileBlocks})
	var gaps []run
	var reserved, end uint64
	for _, r := range append(all, run{fileBlocks, fileBlocks}) {
		if r.from > end {
			gaps = append(gaps, run{end, r.from})
		}
		reserved, end = reserved+r.to-r.from, r.to
	}
	if reserved < in.Blocks/2 {
		return s.missing(ino, all...)
	}
	missingOutside, err := s.missing(ino, gaps...)
	return fileBlocks - in.Blocks - missingOutside, err
}

// reservedRuns reads the stored pages of all reservations.
func (v *view) reservedRuns() (map[meta.Ino]runSet, error) {
	sets := map[meta.Ino]runSet{}
	lower := meta.XattrKey(meta.Root, reservationPrefix)
	upper := append(slices.Clone(lower), 0xff)
	err := v.scan(lower, upper, func(key, value []byte) (bool, error) {
		if meta.XattrName(key) == meta.XattrBytes {
			return true, nil
		}
		name := string(key[len(lower):])
		number, err := strconv.ParseUint(name, 16, 64)
		if err != nil || number>>pageShift >= maxPages {
			return false, fmt.Errorf("%w: fallocate reservation has invalid number %q", meta.ErrMalformed, name)
		}
		page := runPage{id: uint16(number >> pageShift)}
		if page.runs, err = decodeRuns(value); err != nil {
			return false, err
		}
		ino := meta.Ino(number & (1<<pageShift - 1))
		sets[ino] = append(sets[ino], page)
		return true, nil
	})
	for _, set := range sets {
		slices.SortFunc(set, func(a, b runPage) int { return cmp.Compare(a.runs[0].from, b.runs[0].from) })
	}
	return sets, err
}
