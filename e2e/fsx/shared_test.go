package fsx

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strconv"

	"golang.org/x/sys/unix"
)

// These constants define the names in the shared directory. Each call there creates or removes an
// entry, or fails because it lost a race with another process.
const (
	sharedNames = 24
	sharedLinks = "linked"  // a file to which all processes create hard links
	sharedFile  = "current" // a file that is repeatedly replaced by an atomic rename
)

// sharer works in a directory that other sharers change concurrently. No sharer can predict the
// directory's content, but each knows which of its own calls succeeded. For each name, the sum of
// all sharers' tallies must therefore match whether the name exists at the end.
type sharer struct {
	dir   string
	r     *rand.Rand
	id    uint64
	n     int
	Tally map[string]int // creations minus removals, by name
	done  int
	late  int // calls that lost a race with another process
}

func newSharer(dir string, seed uint64) *sharer {
	return &sharer{dir: dir, r: rand.New(rand.NewPCG(seed, 5)), id: seed, Tally: map[string]int{}}
}

func (s *sharer) String() string { return fmt.Sprintf("%d calls, %d lost a race", s.done, s.late) }

func (s *sharer) name() string { return "n" + strconv.Itoa(s.r.IntN(sharedNames)) }

func (s *sharer) path(name string) string { return filepath.Join(s.dir, name) }

// step makes one random system call in the shared directory.
func (s *sharer) step() error {
	if s.dir == "" {
		return nil
	}
	s.n++
	a, b := s.name(), s.name()
	switch s.r.IntN(10) {
	case 0:
		fd, err := unix.Open(s.path(a), unix.O_CREAT|unix.O_EXCL|unix.O_WRONLY|unix.O_CLOEXEC, 0o644)
		if err == nil {
			err = unix.Close(fd)
		}
		return s.tally(err, a, "")
	case 1:
		return s.tally(unix.Mkdir(s.path(a), 0o755), a, "")
	case 2:
		return s.tally(unix.Symlink("target", s.path(a)), a, "")
	case 3:
		return s.tally(unix.Link(s.path(sharedLinks), s.path(a)), a, "")
	case 4:
		return s.tally(unix.Unlink(s.path(a)), "", a)
	case 5:
		return s.tally(unix.Rmdir(s.path(a)), "", a)
	case 6, 7:
		if a == b {
			return nil
		}
		return s.tally(unix.Renameat2(unix.AT_FDCWD, s.path(a), unix.AT_FDCWD, s.path(b), unix.RENAME_NOREPLACE), b, a)
	case 8: // an exchange changes no tally
		return s.tally(unix.Renameat2(unix.AT_FDCWD, s.path(a), unix.AT_FDCWD, s.path(b), unix.RENAME_EXCHANGE), "", "")
	default:
		return s.current()
	}
}

// tally records that a successful call created the name made and removed the name gone. Errors that
// a race can cause are ignored.
func (s *sharer) tally(err error, made, gone string) error {
	s.done++
	if err != nil {
		s.late++
		for _, is := range []error{unix.EEXIST, unix.ENOENT, unix.ENOTDIR, unix.EISDIR, unix.ENOTEMPTY} {
			if errors.Is(err, is) {
				return nil
			}
		}
		return fmt.Errorf("in the shared directory, +%s -%s: %w", made, gone, err)
	}
	if made != "" {
		s.Tally[made]++
	}
	if gone != "" {
		s.Tally[gone]--
	}
	return nil
}

// current replaces or reads the file sharedFile, which must always exist and be complete.
func (s *sharer) current() error {
	path := s.path(sharedFile)
	if s.r.IntN(2) == 0 {
		return s.wholeFile(path)
	}
	mine := s.path(fmt.Sprint("next-", s.id))
	fd, err := unix.Open(mine, unix.O_CREAT|unix.O_EXCL|unix.O_WRONLY|unix.O_CLOEXEC, 0o644)
	if err != nil {
		return fmt.Errorf("create %q: %w", mine, err)
	}
	b := make([]byte, 8+s.r.IntN(6000))
	for i := range b {
		b[i] = byte(len(b))
	}
	if n, err := unix.Write(fd, b); err != nil || n != len(b) {
		return fmt.Errorf("wrote %d of %d: %w", n, len(b), err)
	}
	if err := unix.Close(fd); err != nil {
		return err
	}
	if err := unix.Rename(mine, path); err != nil {
		return fmt.Errorf("rename over the shared file: %w", err)
	}
	return nil
}

// wholeFile checks that sharedFile is complete: every byte must equal the low byte of the file's
// length.
func (s *sharer) wholeFile(path string) error {
	fd, err := unix.Open(path, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("open the shared file, which must always exist: %w", err)
	}
	b := make([]byte, 10000)
	n, err := unix.Pread(fd, b, 0)
	if err != nil || slices.ContainsFunc(b[:n], func(x byte) bool { return x != byte(n) }) {
		return fmt.Errorf("the shared file is incomplete (%d bytes): %w", n, err)
	}
	return unix.Close(fd)
}

// makeShared is a worker with the argument DIR. It creates the initial files of the shared
// directory.
func makeShared(args []string) error {
	for _, name := range []string{sharedFile, sharedLinks} {
		if err := unix.Mknod(filepath.Join(args[0], name), unix.S_IFREG|0o644, 0); err != nil {
			return err
		}
	}
	return nil
}

// sameShared is a worker with the arguments DIR TALLY.... It compares the entries of DIR with the
// tallies of all processes.
func sameShared(args []string) error {
	want := map[string]int{sharedFile: 1, sharedLinks: 1}
	for _, file := range args[1:] {
		var one map[string]int
		if err := load(file, &one); err != nil {
			return err
		}
		for name, n := range one {
			want[name] += n
		}
	}
	entries, err := readDir(args[0])
	if err != nil {
		return err
	}
	var linked unix.Stat_t
	if err := unix.Stat(filepath.Join(args[0], sharedLinks), &linked); err != nil {
		return err
	}
	links := 0
	for _, e := range entries {
		want[e.name]--
		if e.ino == linked.Ino {
			links++
		}
	}
	for name, n := range want {
		if n != 0 {
			return fmt.Errorf("%q: creations minus removals differ from the directory by %d", name, n)
		}
	}
	if links != int(linked.Nlink) {
		return fmt.Errorf("%q: %d links, but %d names", sharedLinks, linked.Nlink, links)
	}
	return nil
}
