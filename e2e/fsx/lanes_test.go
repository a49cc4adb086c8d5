package fsx

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os/signal"
	"path/filepath"
	"strconv"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"
)

// A lane is a range of a file that one thread owns. Lanes test concurrent reads, writes and hole
// punching in one file. Lane boundaries are not block-aligned, so adjacent lanes write to parts of
// the same block.
const (
	lanes    = 4
	laneSize = 300_007
)

// lane is the state of one thread, including the model of its range of the file.
type lane struct {
	f *openFile // each lane has its own descriptors
	n int
	// direct makes the lane use only O_DIRECT. Other lanes never use it, because the kernel does
	// not keep concurrent direct and buffered I/O coherent.
	direct bool
	from   int64
	r      *rand.Rand
	e      *exerciser // provides the I/O buffers
	last   []operation
}

// drive is a worker with the same arguments as exercise. It runs concurrent lanes on two files. The
// lanes of one file use the page cache, and the lanes of the other file bypass it.
func drive(args []string) error {
	seed, err := strconv.ParseUint(args[2], 10, 64)
	if err != nil {
		return err
	}
	ops, err := strconv.Atoi(args[3])
	if err != nil {
		return err
	}
	ended := make(chan error)
	var models [2 * lanes]*content
	for n := range models {
		l, err := newLane(args[0], seed, n)
		if err != nil {
			return err
		}
		models[n] = l.f.model
		go func() { ended <- l.drive(ops / lanes / 2) }()
	}
	var errs []error
	for range models {
		errs = append(errs, <-ended)
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}
	fmt.Printf("%d threads on each of 2 files\n", lanes)
	return save(args[1], models)
}

// shareLanes is a worker with the arguments DIR SEED HALF. It runs the even (0) or odd (1) lanes of both
// files until SIGTERM, so that two pods can exercise the same files. It prints a line for each round.
func shareLanes(args []string) error {
	seed, errSeed := strconv.ParseUint(args[1], 10, 64)
	half, errHalf := strconv.Atoi(args[2])
	if err := errors.Join(errSeed, errHalf); err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(context.Background(), unix.SIGTERM)
	defer stop()
	all, ctx := errgroup.WithContext(ctx)
	for n := half; n < 2*lanes; n += 2 {
		all.Go(func() error {
			l, err := newLane(args[0], seed, n)
			for err == nil && ctx.Err() == nil {
				if err = l.drive(200); err == nil {
					fmt.Println("verified lane", n)
					l.last, err = nil, l.f.open(0)
				}
			}
			return err
		})
	}
	return all.Wait()
}

func lanePath(dir string, n int) string { return filepath.Join(dir, "lanes"+strconv.Itoa(n/lanes)) }

func newLane(dir string, seed uint64, n int) (*lane, error) {
	l := &lane{n: n, direct: n >= lanes, from: int64(n%lanes) * laneSize, r: rand.New(rand.NewPCG(seed, uint64(6+n)))}
	l.f = &openFile{path: lanePath(dir, n), model: newContent()}
	if err := l.f.open(unix.O_CREAT); err != nil {
		return nil, err
	}
	l.f.model.Size = lanes * laneSize
	if err := unix.Ftruncate(l.f.buffered, l.f.model.Size); err != nil {
		return nil, err
	}
	buffer, err := unix.Mmap(-1, 0, 1<<20, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	l.e = &exerciser{buffer: buffer, want: make([]byte, 1<<20)}
	if err != nil {
		return nil, err
	}
	_, unaligned := unix.Pwrite(l.f.direct, buffer[:100], l.from+3) // probe with a write of zeros
	l.e.can.DirectUnaligned = unaligned == nil
	return l, nil
}

func (l *lane) drive(ops int) error {
	for n := range ops {
		o := l.next(n + 1)
		l.last = append(l.last, o)
		if err := l.perform(o); err != nil {
			return fmt.Errorf("lane %d: %w\nthe last operations: %v", l.n, err, l.last[max(0, len(l.last)-20):])
		}
	}
	return errors.Join(l.compare(), l.f.close())
}

// next picks a random operation within the lane.
func (l *lane) next(n int) operation {
	o := operation{n: n, size: l.f.model.Size, file: l.n / lanes}
	o.off = l.from + l.r.Int64N(laneSize)
	if l.r.IntN(5) == 0 { // near the boundary, in a block shared with the adjacent lane
		o.off = l.from + l.r.Int64N(pageSize)
	}
	long := []int64{100, 2 * pageSize, 130 << 10}[l.r.IntN(3)]
	o.length = 1 + l.r.Int64N(min(long, l.from+laneSize-o.off))
	all := []kind{opRead, opRead, opWrite, opWrite, opMapRead, opMapWrite, opPunch, opZeroKeep, opDrop, opSync}
	if l.direct {
		all = []kind{opDirectRead, opDirectRead, opDirectWrite, opDirectWrite, opPunch, opZeroKeep, opDataSync}
	}
	o.kind = all[l.r.IntN(len(all))]
	if (o.kind == opDirectRead || o.kind == opDirectWrite) && !l.e.can.DirectUnaligned {
		o.off = (o.off + pageSize - 1) / pageSize * pageSize
		o.length = max(0, min(o.length, l.from+laneSize-o.off)) / pageSize * pageSize
	}
	return o
}

func (l *lane) perform(o operation) error {
	if o.length == 0 {
		return nil
	}
	if o.kind == opMapRead || o.kind == opMapWrite {
		o.n *= 4 // a multiple of 4 makes mapped call msync and munmap immediately
	}
	if err := l.e.performOn(l.f, o); err != nil {
		return err
	}
	if o.kind == opDirectWrite || l.r.IntN(3) > 0 {
		return nil
	}
	return l.same(o.off, o.length, "read back after "+o.kind.String())
}

// same reads a range of the lane and compares it with the model.
func (l *lane) same(off, n int64, where string) error {
	if !l.direct {
		return l.e.same(l.f, l.f.buffered, off, n, where)
	}
	if l.e.can.DirectUnaligned {
		return l.e.same(l.f, l.f.direct, off, n, where)
	}
	return nil
}

// compare compares the whole lane with the model, piece by piece.
func (l *lane) compare() error {
	const most = 1 << 17
	if !l.direct {
		if err := l.f.drop(); err != nil {
			return err
		}
	}
	for off := l.from; off < l.from+laneSize; off += most {
		if err := l.same(off, min(most, l.from+laneSize-off), "compare"); err != nil {
			return err
		}
	}
	return nil
}

// verifyLanes is a worker with the arguments DIR STATE. It compares the files in DIR with the
// models that drive saved.
func verifyLanes(args []string) error {
	var models [2 * lanes]*content
	if err := load(args[1], &models); err != nil {
		return err
	}
	for n, m := range models {
		l := &lane{n: n, from: int64(n%lanes) * laneSize, f: &openFile{path: lanePath(args[0], n), model: m},
			e: &exerciser{buffer: make([]byte, 1<<20), want: make([]byte, 1<<20)}}
		if err := l.f.open(0); err != nil {
			return err
		}
		if err := errors.Join(l.compare(), l.f.close()); err != nil {
			return fmt.Errorf("after a remount: lane %d: %w", n, err)
		}
	}
	return nil
}
