package e2e

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// makeLoad is a worker with the arguments KIND FILE DURATION PAUSE. It repeats one kind of
// operation on the file and pauses after each. It prints the operations per second, and the p50 and
// p99 latency in microseconds.
func makeLoad(args []string) error {
	lasts, err1 := time.ParseDuration(args[2])
	pause, err2 := time.ParseDuration(args[3])
	call, err3 := loadCall(args[0], args[1])
	if err := errors.Join(err1, err2, err3); err != nil {
		return err
	}
	var took []int64
	began := time.Now()
	for start := began; start.Sub(began) < lasts; start = time.Now() {
		if err := call(); err != nil && !errors.Is(err, unix.ENOSPC) {
			return err
		}
		took = append(took, time.Since(start).Microseconds())
		time.Sleep(pause)
	}
	rate := float64(len(took)) / time.Since(began).Seconds()
	slices.Sort(took)
	fmt.Println(rate, took[len(took)/2], took[len(took)*99/100])
	return nil
}

// loadCall returns a function that performs one operation of the given kind. Reads and writes
// transfer 4 KiB and bypass the page cache.
func loadCall(kind, file string) (func() error, error) {
	const size = 4096
	var st unix.Stat_t
	fd, err1 := unix.Open(file, unix.O_RDWR|unix.O_DIRECT, 0)
	block, err2 := unix.Mmap(-1, 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
	if err := errors.Join(err1, err2, unix.Fstat(fd, &st)); err != nil {
		return nil, err
	}
	block[0] = 1
	anywhere := func() int64 { return rand.Int64N(st.Size/size) * size }
	syncAt := func(offset int64) error {
		_, err := unix.Pwrite(fd, block, offset)
		return errors.Join(err, unix.Fsync(fd))
	}
	return map[string]func() error{
		"write":  func() error { return syncAt(anywhere()) },
		"append": func() error { st.Size += size; return syncAt(st.Size - size) },
		"read":   func() error { _, err := unix.Pread(fd, block, anywhere()); return err },
		"create": func() error { return os.WriteFile(fmt.Sprint(file, rand.Uint64()), nil, 0o644) },
	}[kind], nil
}
