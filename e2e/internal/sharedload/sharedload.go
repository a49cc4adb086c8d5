// Package sharedload is a workload for several pods on one shared volume. In each round, a writer
// increments a counter under a lock, appends a line to a log and delivers a mail by rename. It also
// checks that it sees the files that other writers have created under the lock.
package sharedload

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// Write runs rounds until the file "stop" exists. Every second it prints the completed rounds and the
// longest of them in that second.
func Write(dir, name string, out io.Writer) error {
	if err := errors.Join(os.MkdirAll(filepath.Join(dir, "tmp"), 0o777), os.MkdirAll(filepath.Join(dir, "new"), 0o777),
		os.MkdirAll(filepath.Join(dir, "marks"), 0o777)); err != nil {
		return err
	}
	log, err := os.OpenFile(filepath.Join(dir, "log"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o666)
	if err != nil {
		return err
	}
	defer log.Close()
	var longest time.Duration
	for n, printed := 1, time.Now(); ; n++ {
		began := time.Now()
		if err := round(dir, fmt.Sprintf("%s.%d", name, n), log, n%2 == 0); err != nil {
			return fmt.Errorf("round %d: %w", n, err)
		}
		_, running := os.Stat(filepath.Join(dir, "stop"))
		if longest = max(longest, time.Since(began)); time.Since(printed) > time.Second || running == nil {
			fmt.Fprintf(out, "rounds %d longest %d ms\n", n, longest.Milliseconds())
			longest, printed = 0, time.Now()
		}
		if running == nil {
			_, err := fmt.Fprintln(out, "stopped")
			return err
		}
		time.Sleep(20 * time.Millisecond)
	}
}

func round(dir, id string, log *os.File, flock bool) error {
	counter := "fcntl-counter"
	if flock {
		counter = "flock-counter"
	}
	value, err := increment(filepath.Join(dir, counter), flock)
	if err != nil {
		return err
	}
	line := fmt.Sprintf("%s %s %d\n", id, counter, value)
	if _, err := log.WriteString(line); err != nil {
		return err
	}
	draft, err := os.OpenFile(filepath.Join(dir, "tmp", id), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o666)
	if err != nil {
		return err
	}
	_, err = draft.WriteString(line)
	return errors.Join(err, draft.Close(), os.Rename(draft.Name(), filepath.Join(dir, "new", id)))
}

// increment reads the counter before it has the lock, so that a stale page would show. Closing the
// file releases the lock.
func increment(path string, flock bool) (value int, err error) {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o666)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	b := make([]byte, 20)
	_, _ = f.ReadAt(b, 0) // the file may be empty
	for err = syscall.EINTR; errors.Is(err, syscall.EINTR); {
		if flock {
			err = syscall.Flock(int(f.Fd()), syscall.LOCK_EX)
		} else {
			err = syscall.FcntlFlock(f.Fd(), syscall.F_SETLKW, &syscall.Flock_t{Type: syscall.F_WRLCK})
		}
	}
	if err != nil {
		return 0, err
	}
	n, err := f.ReadAt(b, 0)
	if errors.Is(err, io.EOF) {
		value, err = strconv.Atoi("0" + string(b[:n]))
	}
	if err == nil && flock {
		err = mark(filepath.Join(filepath.Dir(path), "marks"), value)
	}
	if err == nil {
		_, err = f.WriteAt([]byte(strconv.Itoa(value+1)), 0)
	}
	return value + 1, err
}

// markEvery is far enough apart for the writers to cache the directory of the marks.
const markEvery = 100

// mark checks that the latest mark for a counter's value exists, although this pod may have cached it as missing.
// It creates the next mark before the counter reaches it.
func mark(dir string, value int) error {
	name := func(n int) string { return filepath.Join(dir, strconv.Itoa(n)) }
	latest := value / markEvery
	if _, err := os.Stat(name(latest)); err != nil && latest > 0 {
		return fmt.Errorf("the counter is %d, but its mark is not visible: %w", value, err)
	} else if (value+1)%markEvery == 0 {
		return os.WriteFile(name(latest+1), nil, 0o666)
	}
	_, _ = os.Stat(name(latest + 1)) // caches the missing name
	return nil
}

// Check verifies the volume after all writers have ended. Each of the killed writers may have left one
// round incomplete. Check returns the number of rounds in the log, by writer.
func Check(dir string, killed int) (map[string]int, error) {
	log, err := os.ReadFile(filepath.Join(dir, "log"))
	if err != nil {
		return nil, err
	}
	rounds, values, logged, undelivered := map[string]int{}, map[string]bool{}, 0, 0
	for line := range strings.Lines(string(log)) {
		id, value, _ := strings.Cut(line, " ")
		name, _, _ := strings.Cut(id, ".")
		if rounds[name]++; id != fmt.Sprintf("%s.%d", name, rounds[name]) || values[value] {
			return nil, fmt.Errorf("line %d of the log, %q, is out of sequence or repeats a value of a counter", logged+1, line)
		}
		values[value], logged = true, logged+1
		if mail, err := os.ReadFile(filepath.Join(dir, "new", id)); errors.Is(err, os.ErrNotExist) {
			undelivered++
		} else if string(mail) != line {
			return nil, fmt.Errorf("mail %s is %q, want %q: %w", id, mail, line, err)
		}
	}
	total := 0
	for _, counter := range []string{"fcntl-counter", "flock-counter"} {
		text, _ := os.ReadFile(filepath.Join(dir, counter)) // counts as 0
		n, _ := strconv.Atoi(string(text))
		total += n
	}
	mails, err := os.ReadDir(filepath.Join(dir, "new"))
	if total < logged || total-logged+undelivered > killed || len(mails) != logged-undelivered {
		err = fmt.Errorf("the counters total %d, with %d lines and %d mails, after %d killed writers", total, logged, len(mails), killed)
	}
	return rounds, err
}

// Progress returns the last number of rounds in the output of Write, and the longest round.
func Progress(output string) (rounds int, longest time.Duration) {
	for line := range strings.Lines(output) {
		var ms time.Duration
		if _, line, ok := strings.Cut(line, "rounds "); ok {
			_, _ = fmt.Sscanf(line, "%d longest %d", &rounds, &ms) // the line may be incomplete
		}
		longest = max(longest, ms*time.Millisecond)
	}
	return rounds, longest
}

// Main runs the command line "DIR write NAME" or "DIR check KILLED".
func Main(args []string) error {
	if len(args) == 3 && args[1] == "write" {
		return Write(args[0], args[2], os.Stdout)
	} else if len(args) != 3 || args[1] != "check" {
		return errors.New("usage: share DIR write NAME | share DIR check KILLED")
	}
	killed, err := strconv.Atoi(args[2])
	if err != nil {
		return err
	}
	rounds, err := Check(args[0], killed)
	for name, n := range rounds {
		fmt.Printf("%s=%d\n", name, n)
	}
	return err
}
