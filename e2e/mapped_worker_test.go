package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// mapHoles is a worker that writes to memory maps of several sparse files concurrently, and checks
// that SEEK_DATA and SEEK_HOLE find the data. It runs for at least a second, while the test kills
// sidecars.
func mapHoles(args []string) error {
	const files = 12 // more than the sidecar's worker count
	if err := pauseAt("mapped"); err != nil {
		return err
	}
	errs := make([]error, files)
	var all sync.WaitGroup
	for n := range files {
		all.Go(func() {
			errs[n] = storeAndSeek(filepath.Join(args[0], fmt.Sprint("sparse", n)), time.Now().Add(time.Second))
		})
	}
	all.Wait()
	return errors.Join(errs...)
}

func storeAndSeek(path string, until time.Time) error {
	const size, step = 4 << 20, 128 << 10
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := f.Truncate(size); err != nil {
		return err
	}
	m, err := unix.Mmap(int(f.Fd()), 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return err
	}
	defer func() { _ = unix.Munmap(m) }()
	for at := 0; at < size; at += step {
		if at > size/2 && time.Now().After(until) {
			break
		}
		m[at+100] = 1
		found, err := unix.Seek(int(f.Fd()), int64(at), unix.SEEK_DATA)
		if err != nil || found != int64(at) {
			return fmt.Errorf("%s: the mapped write at %d is reported as a hole: the next data is at %d (%w)", path, at,
				found, err)
		}
		m[at+4096+100] = 1
		hole, err := unix.Seek(int(f.Fd()), int64(at), unix.SEEK_HOLE)
		if err != nil || hole != int64(at+8192) {
			return fmt.Errorf("%s: after data of 8192 bytes at %d the next hole is at %d (%w)", path, at, hole, err)
		}
		time.Sleep(20 * time.Millisecond) // leave time for the test to kill sidecars
	}
	return nil
}

// mapTail is a worker that extends mapped files in different ways, and then stores at their old ends.
func mapTail(args []string) error {
	const end, size, whole = 3000, 20000, 4096
	other, err := os.Create(filepath.Join(args[0], "other"))
	if err != nil {
		return err
	}
	defer other.Close()
	if _, err := other.WriteString("x"); err != nil {
		return err
	}
	for name, grow := range map[string]func(f *os.File) error{
		"write":     func(f *os.File) error { _, err := f.WriteAt([]byte("x"), size-1); return err },
		"same page": func(f *os.File) error { _, err := f.WriteAt([]byte("x"), whole-1); return err },
		"truncate":  func(f *os.File) error { return f.Truncate(size) },
		"allocate":  func(f *os.File) error { return unix.Fallocate(int(f.Fd()), 0, 0, size) },
		"copy": func(f *os.File) error {
			from, to := int64(0), int64(size)
			_, err := unix.CopyFileRange(int(other.Fd()), &from, int(f.Fd()), &to, 1, 0)
			return err
		},
	} {
		if err := growOver(filepath.Join(args[0], name), end, grow); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}

func growOver(path string, end int, grow func(*os.File) error) error {
	const whole = 4096
	want := make([]byte, whole-1)
	for i := range end {
		want[i] = 'a'
	}
	if err := os.WriteFile(path, want[:end], 0o600); err != nil {
		return err
	}
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	m, err := unix.Mmap(int(f.Fd()), 0, whole, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return err
	}
	defer func() { _ = unix.Munmap(m) }()
	m[end-1], want[end-1] = 2, 2
	if err := grow(f); err != nil {
		return err
	}
	if err := sameStart(path, 0, want); err != nil {
		return fmt.Errorf("read: %w", err)
	}
	m[end+200], want[end+200] = 1, 1 // this offset is now inside the file
	if err := unix.Msync(m, unix.MS_SYNC); err != nil {
		return err
	}
	return sameStart(path, unix.O_DIRECT, want)
}

// sameStart checks that a file starts with the bytes in want.
func sameStart(path string, flags int, want []byte) error {
	fd, err := unix.Open(path, unix.O_RDONLY|flags, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	got, err := unix.Mmap(-1, 0, 4096, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		return err
	}
	defer func() { _ = unix.Munmap(got) }()
	if _, err := unix.Pread(fd, got, 0); err != nil {
		return err
	}
	for i := range want {
		if got[i] != want[i] {
			return fmt.Errorf("byte %d is %d, want %d", i, got[i], want[i])
		}
	}
	return nil
}

// mapFull is a worker that fills the volume and then writes to a memory map of a sparse file.
func mapFull(args []string) error {
	const size = 4 << 20
	f, err := os.Create(filepath.Join(args[0], "mapped"))
	if err != nil {
		return err
	}
	defer f.Close()
	if err := f.Truncate(size); err != nil {
		return err
	}
	other, err := os.Create(filepath.Join(args[0], "other"))
	if err != nil {
		return err
	}
	defer other.Close()
	for err = nil; err == nil; {
		_, err = other.Write(make([]byte, 1<<20))
	}
	if err := wantErr(err, unix.ENOSPC, "filling the volume"); err != nil {
		return err
	}
	_, err = f.WriteAt(bytes.Repeat([]byte{1}, 8192), 0)
	if err := errors.Join(wantErr(err, unix.ENOSPC, "writing to a hole"), sameStart(f.Name(), 0, make([]byte, 4096))); err != nil {
		return fmt.Errorf("a failed write must not be visible: %w", err)
	}
	m, err := unix.Mmap(int(f.Fd()), 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return err
	}
	for i := range m {
		m[i] = byte(i / 4096)
	}
	if err := errors.Join(unix.Msync(m, unix.MS_SYNC), unix.Munmap(m)); err != nil {
		return err
	}
	for at := 0; at < size; at += 4096 {
		if err := sameAt(f.Name(), int64(at), byte(at/4096)); err != nil {
			return err
		}
	}
	return nil
}

// sameAt checks one byte of a file, bypassing the page cache.
func sameAt(path string, at int64, want byte) error {
	fd, err := unix.Open(path, unix.O_RDONLY|unix.O_DIRECT, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	b := make([]byte, 1)
	if _, err := unix.Pread(fd, b, at); err != nil {
		return err
	}
	return check(b[0] == want, "%s: byte %d is %d, want %d", path, at, b[0], want)
}

// mapTimes is a worker that stores to a memory map and expects the file's mtime to change before
// the kernel's periodic writeback starts: at the first store, and in each part of the file.
func mapTimes(args []string) error {
	path := filepath.Join(args[0], "database")
	if err := os.WriteFile(path, make([]byte, 1<<20), 0o600); err != nil {
		return err
	}
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	m, err := unix.Mmap(int(f.Fd()), 0, 1<<20, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return err
	}
	defer func() { _ = unix.Munmap(m) }()
	yesterday := time.Now().Add(-24 * time.Hour)
	for _, offset := range []int{100, 200, 1 << 19} {
		if err := errors.Join(unix.Msync(m, unix.MS_SYNC), os.Chtimes(path, yesterday, yesterday)); err != nil {
			return err
		}
		m[offset] = 1
		if err := awaitOtherMtime(path, yesterday); err != nil {
			return fmt.Errorf("store at offset %d: %w", offset, err)
		}
	}
	return nil
}

func awaitOtherMtime(path string, old time.Time) error {
	// Limit the number of polls instead of the time. A slow machine needs no more polls, and a
	// one-minute timeout would include the kernel's own writeback. After a slow writeback, the sidecar
	// pauses for 20 times its duration.
	tick := time.Tick(50 * time.Millisecond)
	for range 400 {
		<-tick
		st, err := os.Stat(path)
		if err != nil || !st.ModTime().Equal(old) {
			return err
		}
	}
	return errors.New("mtime did not change after a write through a memory map")
}
