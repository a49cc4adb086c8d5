package e2e

import (
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// countInMap increments the first byte of a file 50 times, through a memory map and under a lock.
func countInMap(args []string) error {
	f, err := os.OpenFile(args[0], os.O_RDWR, 0)
	if err != nil {
		return err
	}
	page, err := unix.Mmap(int(f.Fd()), 0, 4096, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	lock := func(kind int16) error {
		for {
			if err := unix.FcntlFlock(f.Fd(), unix.F_SETLKW, &unix.Flock_t{Type: kind}); !errors.Is(err, unix.EINTR) {
				return err
			}
		}
	}
	for n := 0; n < 50 && err == nil; n++ {
		if err = lock(unix.F_WRLCK); err == nil {
			page[0]++
			err = lock(unix.F_UNLCK)
		}
	}
	return errors.Join(err, f.Close())
}

// followFile keeps a file open, and prints its first three bytes whenever they have changed, twice.
func followFile(args []string) error {
	f, err := os.Open(args[0])
	var now, before [3]byte
	for changes := 0; changes < 2 && err == nil; time.Sleep(100 * time.Millisecond) {
		if _, err = f.ReadAt(now[:], 0); now != before {
			fmt.Printf("%s\n", now)
			before, changes = now, changes+1
		}
	}
	return err
}
