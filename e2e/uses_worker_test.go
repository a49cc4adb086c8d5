package e2e

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"runtime/debug"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// openFile is a file of obeyFileCommands.
type openFile struct {
	fd   int
	page []byte
}

// obeyFileCommands is a worker with the argument DIR. It reads lines of a command, a file's name and an optional word.
// For each, it prints the result, "ok", or the name of the error.
func obeyFileCommands(args []string) error {
	debug.SetPanicOnFault(true)
	files := map[string]*openFile{}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		words := append(strings.Fields(lines.Text()), "")
		if files[words[1]] == nil {
			files[words[1]] = &openFile{}
		}
		result, err := files[words[1]].obey(words[0], args[0]+"/"+words[1], words[2])
		if errno, ok := errors.AsType[syscall.Errno](err); ok {
			result = unix.ErrnoName(errno)
		} else if err != nil {
			return err
		}
		fmt.Println(result)
	}
	return nil
}

func (f *openFile) obey(command, path, word string) (result string, err error) {
	defer func() {
		if recover() != nil {
			result = "SIGBUS"
		}
	}()
	switch result = "ok"; command {
	case "open":
		f.fd, err = unix.Open(path, map[string]int{"r": unix.O_RDONLY, "w": unix.O_WRONLY, "rw": unix.O_RDWR | unix.O_CREAT}[word], 0o644)
	case "close":
		if f.page != nil {
			err = unix.Munmap(f.page)
		}
		f.page, err = nil, errors.Join(err, unix.Close(f.fd))
	case "map":
		f.page, err = unix.Mmap(f.fd, 0, 3, map[string]int{"r": unix.PROT_READ, "rw": unix.PROT_READ | unix.PROT_WRITE}[word], unix.MAP_SHARED)
	case "store":
		copy(f.page, word)
	case "load":
		result = string(f.page)
	case "await":
		for string(f.page) != word {
			time.Sleep(10 * time.Millisecond)
		}
	case "msync":
		err = unix.Msync(f.page, unix.MS_SYNC)
	case "write":
		_, err = unix.Pwrite(f.fd, []byte(word), 0)
	case "read":
		var b [3]byte
		_, err = unix.Pread(f.fd, b[:], 0)
		result = string(b[:])
	case "lock":
		err = unix.Flock(f.fd, map[string]int{"": unix.LOCK_EX | unix.LOCK_NB, "shared": unix.LOCK_SH, "end": unix.LOCK_UN}[word])
	default:
		err = fmt.Errorf("unknown command %q", command)
	}
	return result, err
}

// lockAfterClose has the mounts take turns to lock a file without waiting, and to unlock it by closing it.
func lockAfterClose(args []string) error {
	for round := range 300 {
		fd, err := unix.Open(args[round%len(args)]+"/result", unix.O_RDWR|unix.O_CREAT, 0o644)
		if err != nil {
			return err
		} else if err := errors.Join(unix.Flock(fd, unix.LOCK_EX|unix.LOCK_NB), unix.Close(fd)); err != nil {
			return fmt.Errorf("round %d: %w", round, err)
		}
	}
	return nil
}
