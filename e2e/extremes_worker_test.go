package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// manyOpen is a worker with the arguments DIR N. It opens N new files and uses each file before and
// after unlinking it.
func manyOpen(args []string) error {
	n, err := strconv.Atoi(args[1])
	if err != nil {
		return err
	}
	limit := unix.Rlimit{Cur: uint64(n) + 90, Max: uint64(n) + 90}
	if err := unix.Setrlimit(unix.RLIMIT_NOFILE, &limit); err != nil {
		return fmt.Errorf("RLIMIT_NOFILE: %w", err)
	}
	path := func(k int) string { return filepath.Join(args[0], strconv.Itoa(k/1000), strconv.Itoa(k)) }
	fds := make([]int, n)
	for k := range fds {
		if k%1000 == 0 {
			if err := os.MkdirAll(filepath.Dir(path(k)), 0o755); err != nil {
				return err
			}
		}
		if fds[k], err = unix.Open(path(k), unix.O_CREAT|unix.O_EXCL|unix.O_RDWR, 0o600); err != nil {
			return fmt.Errorf("open file %d of %d: %w", k, n, err)
		}
		if _, err := unix.Write(fds[k], []byte(path(k))); err != nil {
			return err
		}
	}
	for round, step := range []string{"open", "unlinked"} {
		if err := pauseAt(step); err != nil {
			return err
		}
		for k, fd := range fds {
			b := make([]byte, 300)
			m, err := unix.Pread(fd, b, 0)
			want := path(k) + strings.Repeat("!", round)
			if err != nil || string(b[:m]) != want {
				return fmt.Errorf("file %d has %q, want %q, %w", k, b[:m], want, err)
			}
			if round == 0 {
				_, err = unix.Pwrite(fd, []byte("!"), int64(m))
				err = errors.Join(err, unix.Unlink(path(k)))
			} else {
				err = unix.Close(fd)
			}
			if err != nil {
				return err
			}
		}
	}
	return os.RemoveAll(args[0])
}

// largeDirectory is the worker of TestLargeDirectory, with the arguments DIR N. It creates, lists
// and removes a directory of N entries.
func largeDirectory(args []string) error {
	n, err := strconv.Atoi(args[1])
	if err != nil {
		return err
	}
	began := time.Now()
	// took logs to standard error, because standard output carries the dialog with the test.
	took := func(what string) {
		fmt.Fprintf(os.Stderr, "%s: %v\n", what, time.Since(began).Round(time.Millisecond))
		began = time.Now()
	}
	if err := os.Mkdir(args[0], 0o755); err != nil {
		return err
	}
	for k := range n {
		fd, err := unix.Open(filepath.Join(args[0], strconv.Itoa(k)), unix.O_CREAT|unix.O_EXCL|unix.O_WRONLY, 0o644)
		if err != nil {
			return fmt.Errorf("entry %d: %w", k, err)
		}
		if err := unix.Close(fd); err != nil {
			return err
		}
	}
	took("make")
	if err := pauseAt("made"); err != nil {
		return err
	}
	d, err := os.Open(args[0])
	if err != nil {
		return err
	}
	l := &listing{fd: int(d.Fd()), seen: make([]uint8, n)}
	if err := l.some(n / 2); err != nil {
		return err
	}
	place, next, err := l.place()
	if err != nil {
		return err
	}
	if err := pauseAt("half listed"); err != nil {
		return err
	}
	began = time.Now()
	for k := range n / 10 {
		if err := os.Remove(filepath.Join(args[0], strconv.Itoa(k*10))); err != nil {
			return err
		}
	}
	took("remove a tenth")
	if err := l.some(n); err != nil {
		return err
	}
	took("list the other half")
	for k, times := range l.seen {
		if times > 1 || times == 0 && k%10 != 0 {
			return fmt.Errorf("entry %d was listed %d times", k, times)
		}
	}
	if err := l.goBack(place, next); err != nil {
		return err
	}
	r := rand.New(rand.NewPCG(1, 2))
	for range 1000 {
		k := r.IntN(n)
		var st unix.Stat_t
		if err := unix.Stat(filepath.Join(args[0], strconv.Itoa(k)), &st); err != nil != (k%10 == 0) {
			return fmt.Errorf("entry %d: %w", k, err)
		}
	}
	began = time.Now()
	if err := os.RemoveAll(args[0]); err != nil {
		return err
	}
	took("remove the rest")
	return d.Close()
}

// listing reads a directory with getdents and counts how often each entry appears.
type listing struct {
	fd   int
	seen []uint8
	buf  []byte // entries that were read but not yet visited
}

// some visits the next k entries, or fewer if the directory ends.
func (l *listing) some(k int) error {
	for ; k > 0; k-- {
		name, _, err := l.next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if name == "." || name == ".." {
			continue
		}
		n, err := strconv.Atoi(name)
		if err != nil || n >= len(l.seen) {
			return fmt.Errorf("entry %q", name)
		}
		l.seen[n]++
	}
	return nil
}

// next returns the next entry and the directory offset that follows it.
func (l *listing) next() (name string, place int64, err error) {
	if len(l.buf) == 0 {
		b := make([]byte, 1<<15)
		n, err := unix.Getdents(l.fd, b)
		if err != nil {
			return "", 0, err
		}
		if n == 0 {
			return "", 0, io.EOF
		}
		l.buf = b[:n]
	}
	// The layout of struct linux_dirent64 is: ino u64, off s64, length u16, type u8, name.
	length := int(l.buf[16]) | int(l.buf[17])<<8
	for k := range 8 {
		place |= int64(l.buf[8+k]) << (8 * k)
	}
	raw := l.buf[19:length]
	l.buf = l.buf[length:]
	return string(raw[:bytes.IndexByte(raw, 0)]), place, nil
}

// place visits one entry, then returns the directory offset (like telldir) and the name of the
// entry at that offset.
func (l *listing) place() (int64, string, error) {
	name, place, err := l.next()
	if err != nil {
		return 0, "", err
	}
	n, err := strconv.Atoi(name)
	if err != nil {
		return 0, "", err
	}
	l.seen[n]++
	next, err := l.at(place)
	return place, next, err
}

// at seeks to a directory offset (like seekdir) and returns the name of the entry there.
func (l *listing) at(place int64) (string, error) {
	seek := func() error {
		l.buf = nil
		return errOf(unix.Seek(l.fd, place, unix.SEEK_SET))
	}
	if err := seek(); err != nil {
		return "", err
	}
	name, _, err := l.next()
	return name, errors.Join(err, seek())
}

// goBack seeks to an earlier directory offset and checks that the same entry is still there, unless
// that entry was removed.
func (l *listing) goBack(place int64, want string) error {
	name, err := l.at(place)
	if err != nil {
		return err
	}
	if n, _ := strconv.Atoi(want); n%10 != 0 && name != want {
		return fmt.Errorf("the entry at directory offset %d changed from %s to %s", place, want, name)
	}
	return nil
}

// gibPart returns the 4 MiB of test data that writeGib repeats 256 times.
func gibPart() []byte { return bytes.Repeat(pattern(1<<20-1), 5)[:4<<20] }

// writeGib is a worker with the argument FILE. It writes 1 GiB in one system call.
func writeGib(args []string) error {
	fd, err := unix.Open(args[0], unix.O_CREAT|unix.O_EXCL|unix.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	part := gibPart()
	parts := make([][]byte, 256)
	for i := range parts {
		parts[i] = part
	}
	n, err := unix.Writev(fd, parts)
	return errors.Join(err, fmt.Errorf("writev wrote all %d bytes before it was killed", n))
}

// checkGib is a worker with the argument FILE. It checks that the file is a nonempty, incomplete
// prefix of the data that writeGib writes.
func checkGib(args []string) error {
	f, err := os.Open(args[0])
	if err != nil {
		return err
	}
	part, buf := gibPart(), make([]byte, 4<<20)
	for total := 0; ; {
		n, err := io.ReadFull(f, buf)
		if !bytes.Equal(buf[:n], part[:n]) {
			return fmt.Errorf("wrong content after offset %d", total)
		}
		total += n
		switch {
		case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
			fmt.Printf("%d bytes were written before the kill\n", total)
			return check(total > 0 && total < 1<<30, "the file has %d bytes", total)
		case err != nil:
			return err
		}
	}
}
