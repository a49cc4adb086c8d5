package fsx

import (
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// mapper is one process's view of the shared file.
type mapper struct {
	fd, source int // source is the mapper's own file, from which it copies
	writeOnly  int // on a shared volume, this descriptor bypasses the page cache
	view       []byte
	plan       *mapPlan
}

// runMapper is a worker with the arguments of runMappers and its own number. For each byte on stdin,
// it performs its step of the next round, and then writes a byte to stdout.
func runMapper(args []string) error {
	run, err := parseMapRun(args)
	if err != nil {
		return err
	}
	number := int(args[len(args)-1][0] - '0')
	source, err := unix.Open(run.dir, unix.O_TMPFILE|unix.O_RDWR, 0o600)
	if err != nil {
		return err
	}
	for seed := run.first; seed < run.first+run.count; seed++ {
		m := &mapper{fd: -1, source: source, plan: newMapPlan(seed)}
		if err := m.play(run.path(seed), number, run.rounds); err != nil {
			return m.plan.explain(fmt.Errorf("mapper %d: %w", number, err))
		}
	}
	return nil
}

// play performs a mapper's steps on one file.
func (m *mapper) play(path string, number, rounds int) (err error) {
	signal := make([]byte, 1)
	for round := range rounds {
		if _, err := io.ReadFull(os.Stdin, signal); err != nil {
			return err
		}
		if round == 0 {
			if err := m.open(path); err != nil {
				return err
			}
		}
		s := m.plan.next()[number]
		if err := m.perform(s); err != nil {
			return fmt.Errorf("%v: %w", s, err)
		}
		if _, err := os.Stdout.Write(signal); err != nil {
			return err
		}
	}
	return errors.Join(unix.Munmap(m.view), unix.Close(m.fd), unix.Close(m.writeOnly))
}

func (m *mapper) open(path string) (err error) {
	if m.fd, err = unix.Open(path, unix.O_RDWR, 0); err != nil {
		return err
	} else if m.writeOnly, err = unix.Open(path, unix.O_WRONLY, 0); err != nil {
		return err
	}
	return m.mmap()
}

func (m *mapper) mmap() (err error) {
	m.view, err = unix.Mmap(m.fd, 0, maxMappedSize+pageSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	return err
}

func (m *mapper) perform(s step) error {
	switch s.kind {
	case stepTruncate:
		return unix.Ftruncate(m.fd, s.size)
	case stepAllocate:
		return unix.Fallocate(m.fd, 0, 0, s.size)
	case stepPunch:
		return unix.Fallocate(m.fd, unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, s.off, s.n)
	case stepZero:
		return unix.Fallocate(m.fd, unix.FALLOC_FL_ZERO_RANGE, s.off, s.n)
	case stepWrite:
		return writeAll([]int{m.fd, m.writeOnly}[s.fill%2], s.data(), s.off)
	case stepCopy:
		return m.copy(s)
	case stepLoad:
		if err := unix.Fstat(m.fd, new(unix.Stat_t)); err != nil {
			return err
		}
		return sameAsModel(m.plan.model, s.off, m.view[s.off:s.off+s.n])
	case stepAwaitStat, stepAwaitSeek:
		if err := m.awaitSize(s); err != nil {
			return err
		}
	}
	copy(m.view[s.off:], s.data())
	return m.afterStore(s)
}

func (m *mapper) afterStore(s step) error {
	switch s.kind {
	case stepStoreSync:
		return unix.Msync(m.view, unix.MS_SYNC)
	case stepRemap: // FUSE writes pages back when a mapping ends, without the inode lock
		if err := unix.Munmap(m.view); err != nil {
			return err
		}
		return m.mmap()
	case stepStoreDrop:
		return unix.Fadvise(m.fd, 0, 0, unix.FADV_DONTNEED)
	case stepStoreSeek:
		return isData(m.fd, s.off, s.off+s.n)
	}
	return nil
}

func (m *mapper) awaitSize(s step) error {
	for deadline := time.Now().Add(*workTime); time.Now().Before(deadline); {
		var st unix.Stat_t
		var err error
		if s.kind == stepAwaitStat {
			err = unix.Fstat(m.fd, &st)
		} else {
			st.Size, err = unix.Seek(m.fd, 0, io.SeekEnd)
		}
		if err != nil || st.Size == s.size {
			return err
		}
		// Wake often, at the expense of the process that grows the file.
		_ = unix.Nanosleep(&unix.Timespec{Nsec: 1000}, nil) // an interrupted pause is as good
	}
	return errors.New("the file did not grow")
}

// copy copies the step's data from the same offset within a page of the mapper's own file.
func (m *mapper) copy(s step) error {
	from, to := s.off%pageSize, s.off
	if err := writeAll(m.source, s.data(), from); err != nil {
		return err
	}
	for to < s.off+s.n {
		n, err := unix.CopyFileRange(m.source, &from, m.fd, &to, int(s.off+s.n-to), 0)
		if err != nil {
			return err
		}
		if n == 0 {
			return io.ErrUnexpectedEOF
		}
	}
	return nil
}

func writeAll(fd int, data []byte, off int64) error {
	n, err := unix.Pwrite(fd, data, off)
	if err == nil && n < len(data) {
		return io.ErrShortWrite
	}
	return err
}

// isData checks that SEEK_DATA and SEEK_HOLE report [from, to) as data.
func isData(fd int, from, to int64) error {
	data, err := unix.Seek(fd, from, unix.SEEK_DATA)
	if err != nil || data != from {
		return fmt.Errorf("SEEK_DATA from the data at %d returned %d (%w)", from, data, err)
	}
	hole, err := unix.Seek(fd, from, unix.SEEK_HOLE)
	if err != nil || hole < to {
		return fmt.Errorf("SEEK_HOLE in the data [%d, %d) returned %d (%w)", from, to, hole, err)
	}
	return nil
}

// sameAsModel compares bytes of a file, which start at off, with its model.
func sameAsModel(model *content, off int64, got []byte) error {
	want := make([]byte, len(got))
	model.read(off, want)
	for i := range got {
		if got[i] != want[i] {
			return fmt.Errorf("byte %d is %d, want %d", off+int64(i), got[i], want[i])
		}
	}
	return nil
}
