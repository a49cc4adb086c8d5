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
type promise struct {
	runs  []run // in order, apart from each other
	empty uint64
}

// run is [from, to) in blocks of a file.
type run struct{ from, to uint64 }

const (
	promisePrefix = "remora.promised."
	maxRuns       = 2048 // of a promise: 32 KiB
)

// isPromise tells whether an extended attribute is a promise.
func isPromise(name string) bool { return strings.HasPrefix(name, promisePrefix) }

func promiseKey(ino meta.Ino) []byte {
	return meta.XattrKey(meta.Root, promisePrefix+strconv.FormatUint(uint64(ino), 16))
}

func (p *promise) encode() []byte {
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
func (p *promise) has(block uint64) bool {
	i, _ := slices.BinarySearchFunc(p.runs, block, func(r run, b uint64) int {
		if r.to <= b {
			return -1
		}
		return 1 // the first that ends behind it
	})
	return i < len(p.runs) && p.runs[i].from <= block
}

// with returns the runs with r, or without it.
func (p *promise) with(r run, in bool) []run {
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
type promised struct {
	ino meta.Ino
	promise
}

// promise returns the newest promise to a file, this change included; nil if there is none. A file without one costs no more than a look.
func (c *change) promise(ino meta.Ino) *promise {
	for i := range c.promises {
		if c.promises[i].ino == ino {
			return &c.promises[i].promise
		}
	}
	p, ok := c.fs.promises[ino]
	if !ok {
		return nil
	}
	c.promises = append(c.promises, promised{ino, p})
	return &c.promises[len(c.promises)-1].promise
}

// startPromised says whether a file was promised its first block. Small content goes there then: inline it
// would need room beside the promise.
func (c *change) startPromised(ino meta.Ino) bool {
	p := c.promise(ino)
	return p != nil && p.has(0)
}

// spend counts blocks of a promise that get content, or lose it if n is negative.
func (c *change) spend(p *promise, n int64) {
	p.empty = uint64(int64(p.empty) - n)
	c.empty -= n
}

// setPromise gives a file other runs.
func (c *change) setPromise(ino meta.Ino, runs []run) error {
	p := c.promise(ino)
	if p == nil {
		if len(runs) == 0 {
			return nil
		}
		c.promises = append(c.promises, promised{ino: ino})
		p = &c.promises[len(c.promises)-1].promise
	}
	empty, err := c.fs.view.emptyOf(ino, runs)
	if err != nil {
		return err
	}
	c.spend(p, int64(p.empty)-int64(empty))
	p.runs = runs
	if len(runs) == 0 {
		c.delete(promiseKey(ino))
	} else {
		c.set(promiseKey(ino), p.encode())
	}
	return nil
}

// emptyOf is how many blocks of runs have no content.
func (v *view) emptyOf(ino meta.Ino, runs []run) (empty uint64, err error) {
	for _, r := range runs {
		n, err := v.missing(ino, r.from*record.BlockSize, (r.to-r.from)*record.BlockSize)
		if err != nil {
			return 0, err
		}
		empty += n
	}
	return empty, nil
}

// keepPromises forgets those of which all has content.
func (c *change) keepPromises() {
	for i := range c.promises {
		if p := &c.promises[i]; p.empty == 0 && len(p.runs) > 0 {
			p.runs = nil
			c.delete(promiseKey(p.ino))
		}
	}
}

// allocate promises a file what it has not got of [off, off+n); ENOSPC if the volume has no room for that.
func (c *change) allocate(ino meta.Ino, off, n uint64) error {
	if missing, err := c.fs.view.missing(ino, off, n); err != nil || missing == 0 {
		return err
	}
	p := c.promise(ino)
	if p == nil {
		p = &promise{}
	}
	runs := p.with(run{off / record.BlockSize, (off + n + record.BlockSize - 1) / record.BlockSize}, true)
	if len(runs) > maxRuns {
		return syscall.ENOSPC
	}
	if err := c.setPromise(ino, runs); err != nil {
		return err
	}
	if c.counters.Used+uint64(c.empty)*record.BlockSize > c.fs.cfg.Size {
		return syscall.ENOSPC
	}
	return nil
}

// release takes back what was promised of [off, end) of a file, whole blocks only. Where that would make too many runs of it, the promise stays.
func (c *change) release(ino meta.Ino, off, end uint64) error {
	p := c.promise(ino)
	r := run{(off + record.BlockSize - 1) / record.BlockSize, end / record.BlockSize}
	if p == nil || r.from >= r.to {
		return nil
	}
	if runs := p.with(r, false); len(runs) <= maxRuns && !slices.Equal(runs, p.runs) {
		return c.setPromise(ino, runs)
	}
	return nil
}

// refreshPromises makes the change's promises those of the volume.
func (c *change) refreshPromises() {
	for _, p := range c.promises {
		if len(p.runs) == 0 {
			delete(c.fs.promises, p.ino)
		} else {
			c.fs.promises[p.ino] = p.promise
		}
	}
	c.fs.empty = c.empty
}

// used is how many bytes of the volume are not free: content, and what was promised. fs.mu must be held, for reading at least.
func (fs *FS) used() uint64 { return fs.counters.Used + uint64(fs.empty)*record.BlockSize }

// attr is an inode as stat shows it: with what was promised. fs.mu must be held, for reading at least.
func (fs *FS) attr(ino meta.Ino, in meta.Inode) Attr {
	if len(fs.promises) > 0 {
		in.Blocks += fs.promises[ino].empty
	}
	return Attr{Ino: ino, Inode: in, Mapped: fs.mapped.has(ino)}
}

// loadPromises reads what was promised, and takes back what was promised to files that an owner of an older version has removed.
func (fs *FS) loadPromises() error {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	c := fs.begin(&Caller{})
	lower, upper := meta.XattrRange(meta.Root)
	err := fs.view.scan(lower, upper, func(key, value []byte) (bool, error) {
		name, ok := strings.CutPrefix(meta.XattrName(key), promisePrefix)
		if !ok {
			return true, nil
		}
		ino, err := strconv.ParseUint(name, 16, 64)
		if err != nil {
			return false, fmt.Errorf("%w: fallocate reservation has invalid inode number %q", meta.ErrMalformed, name)
		}
		p := promise{}
		if p.runs, err = decodeRuns(value); err != nil {
			return false, err
		}
		fs.promises[meta.Ino(ino)] = p
		return true, nil
	})
	if err != nil {
		return err
	}
	for ino, p := range fs.promises {
		_, err := fs.view.inode(ino)
		if errors.Is(err, syscall.ESTALE) {
			delete(fs.promises, ino)
			c.delete(promiseKey(ino))
			continue
		}
		if err == nil {
			p.empty, err = fs.view.emptyOf(ino, p.runs)
		}
		if err != nil {
			return err
		}
		fs.promises[ino] = p
		fs.empty += int64(p.empty)
	}
	c.empty = fs.empty
	if len(c.rec.Muts) == 0 {
		return nil
	}
	return c.commit(nil)
}
