package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// The workers in this file take one directory, as seen through two or more mounts of a shared volume.

// onAll calls do for all mounts at once.
func onAll(mounts []string, do func(n int, dir string) error) error {
	errs := make([]error, len(mounts))
	var running sync.WaitGroup
	for n, dir := range mounts {
		running.Go(func() { errs[n] = do(n, dir) })
	}
	running.Wait()
	return errors.Join(errs...)
}

// seeChanges rebuilds a directory and overwrites a file through the first mount, and reads both through the second.
// The reader reopens the file without a lookup, as through a bind mount. Some rounds give it time to cache.
func seeChanges(args []string) error {
	site, config := filepath.Join(args[0], "site"), filepath.Join(args[0], "config")
	if err := os.WriteFile(config, nil, 0o644); err != nil {
		return err
	}
	pinned, err := os.OpenFile(filepath.Join(args[1], "config"), unix.O_PATH, 0)
	if err != nil {
		return err
	}
	defer func() { _ = pinned.Close() }()
	for round := range 12 {
		version := strconv.Itoa(round)
		if err := errors.Join(os.RemoveAll(site), os.Mkdir(site, 0o755), os.WriteFile(filepath.Join(site, version), nil, 0o644),
			os.WriteFile(config, []byte(version), 0o644)); err != nil {
			return err
		}
		check := func() error {
			return hasVersion(filepath.Join(args[1], "site"), fmt.Sprint("/proc/self/fd/", pinned.Fd()), round)
		}
		if err = check(); round%6 < 2 {
			time.Sleep(1100 * time.Millisecond)
		}
		if err = errors.Join(err, check(), check()); err != nil {
			return err
		}
	}
	return nil
}

func hasVersion(site, config string, round int) error {
	want := strconv.Itoa(round)
	content, errRead := os.ReadFile(config)
	entries, errList := os.ReadDir(site)
	_, errNext := os.Stat(filepath.Join(site, strconv.Itoa(round+1)))
	if string(content) != want || len(entries) != 1 || entries[0].Name() != want || !errors.Is(errNext, fs.ErrNotExist) {
		return errors.Join(fmt.Errorf("round %d: the file has %q, and the directory %v", round, content, entries), errRead, errList, errNext)
	}
	return nil
}

// renameTogether has each mount replace its own file in one directory, and read that of the next. Both kernels
// then hold the directory's lock while they wait for each other's recalls.
func renameTogether(args []string) error {
	return onAll(args, func(n int, dir string) error {
		for round := range 50 {
			staged := filepath.Join(dir, fmt.Sprint("staged-", n))
			err := errors.Join(os.WriteFile(staged, []byte{byte(round)}, 0o644), os.Rename(staged, filepath.Join(dir, fmt.Sprint("own-", n))))
			for _, mount := range args {
				got, errRead := os.ReadFile(filepath.Join(mount, fmt.Sprint("own-", n)))
				if err = errors.Join(err, errRead); err != nil || !bytes.Equal(got, []byte{byte(round)}) {
					return errors.Join(fmt.Errorf("round %d: %s has %v", round, mount, got), err)
				}
			}
		}
		return nil
	})
}

// raceToCreate has all mounts create and remove one file, which must never make an open fail.
func raceToCreate(args []string) error {
	return onAll(args, func(n int, dir string) error {
		for range 300 {
			f, err := os.OpenFile(filepath.Join(dir, "job.lock"), os.O_RDWR|os.O_CREATE|n%2*os.O_TRUNC, 0o644)
			if err != nil {
				return err
			}
			if err := errors.Join(f.Close(), os.Remove(f.Name())); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
		}
		return nil
	})
}

// appendLate has all mounts append lines to a file that they have opened without O_APPEND. The first of those that
// also read it appends through its page cache.
func appendLate(args []string) error {
	const lines, length = 200, 1500
	err := onAll(args, func(n int, dir string) error {
		f, err := os.OpenFile(filepath.Join(dir, "log"), []int{os.O_RDWR, os.O_WRONLY}[n%2]|os.O_CREATE, 0o644)
		if err != nil {
			return err
		}
		_, err = unix.FcntlInt(f.Fd(), unix.F_SETFL, syscall.O_APPEND)
		for i := 0; i < lines && err == nil; i++ {
			_, err = f.Write(bytes.Repeat([]byte{byte(n)}, length))
		}
		return errors.Join(err, f.Close())
	})
	log, errRead := os.ReadFile(filepath.Join(args[0], "log"))
	if err = errors.Join(err, errRead); err != nil || len(log) != len(args)*lines*length {
		return errors.Join(fmt.Errorf("the log has %d bytes", len(log)), err)
	}
	for line := range slices.Chunk(log, length) {
		if bytes.Count(line, line[:1]) != length {
			return fmt.Errorf("a line is torn: %v", line)
		}
	}
	return nil
}

// writeToPrivileged checks that a write removes a file's capabilities, also if it bypasses the page cache.
func writeToPrivileged(args []string) error {
	path := filepath.Join(args[0], "privileged")
	for _, flags := range []int{os.O_RDWR, os.O_WRONLY, os.O_WRONLY | os.O_APPEND} {
		f, err := os.OpenFile(path, flags|os.O_CREATE, 0o755)
		for i := 0; i < 2 && err == nil; i++ {
			err = unix.Setxattr(path, "security.capability", []byte(capability), 0)
			_, errWrite := f.WriteString("changed")
			_, errGet := unix.Getxattr(filepath.Join(args[1], "privileged"), "security.capability", nil)
			if err = errors.Join(err, errWrite); !errors.Is(errGet, unix.ENODATA) {
				err = errors.Join(fmt.Errorf("flags %#o: the file still has capabilities", flags), err, errGet)
			}
		}
		if err = errors.Join(err, f.Close()); err != nil {
			return err
		}
	}
	return nil
}
