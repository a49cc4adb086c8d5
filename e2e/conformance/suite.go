package conformance

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// Options configures a run.
type Options struct {
	Dir        string // empty directory on the file system under test, owned by root, searchable by all
	FileSystem string // selects explanations in addition to Linux's, such as FSRemora or "xfs"
	Only       string // if set, run only the checks whose names have this prefix
	Slow       bool   // also run checks that take seconds, such as creating 65,000 links
	Small      bool   // the file system is small and empty; run only the checks that exhaust it
}

// Report is the result of a run.
type Report struct {
	Expectations int       // number of comparisons made
	Explained    int       // number of failed comparisons that have an explanation
	Failures     []Failure // unexplained failures, and explanations that are wrong or unused
}

// Failure is one expectation that was not met.
type Failure struct{ Check, Expectation, Got string }

func (f Failure) String() string { return f.Check + ": " + f.Expectation + ": " + f.Got }

// Run runs the checks, which requires root. It returns an error if a check could not be run.
// Deviations of the file system are in the report.
func Run(o Options) (Report, error) {
	var rep Report
	var err error
	done := make(chan struct{})
	go func() {
		defer close(done)
		lockThread()
		rep, err = run(o)
	}()
	<-done
	return rep, err
}

// lockThread locks the goroutine to its thread permanently. The thread then exits with the
// goroutine, so its IDs and umask cannot leak to other goroutines.
func lockThread() { runtime.LockOSThread() }

func run(o Options) (rep Report, err error) {
	if os.Geteuid() != 0 {
		return Report{}, errors.New("the conformance suite must run as root to switch users")
	}
	// Give this thread its own umask and working directory.
	if err := unix.Unshare(unix.CLONE_FS); err != nil {
		return Report{}, fmt.Errorf("unshare the thread's umask and working directory: %w", err)
	}
	unix.Umask(0)
	dir, err := filepath.Abs(o.Dir)
	if err != nil {
		return Report{}, err
	}
	// The thread exits asynchronously, and until then its working directory would keep the mount
	// busy.
	defer func() { err = errors.Join(err, unix.Chdir("/")) }()
	s := &suite{options: o, dir: dir, explanations: explanationsFor(o.FileSystem)}
	all := checks()
	if o.Small {
		all = fullChecks()
	}
	for _, c := range all {
		if !strings.HasPrefix(c.name, o.Only) || c.slow && !o.Slow {
			continue
		}
		if err := s.check(c.name, c.run); err != nil {
			return s.report, fmt.Errorf("%s: %w", c.name, err)
		}
	}
	if o.Only == "" && !o.Small {
		s.unusedExplanations()
	}
	return s.report, nil
}

// suite is the state of one run. It is used by a single thread.
type suite struct {
	options Options
	dir     string
	user    user // current effective IDs of the thread
	report  Report
	serial  int // counter that names the checks' directories

	explanations []*explanation
}

// check runs one check, or a part of one, in an empty directory.
func (s *suite) check(name string, run func(c *check)) error {
	s.become(root)
	s.serial++
	dir := filepath.Join(s.dir, strconv.Itoa(s.serial))
	if err := os.Mkdir(dir, 0o755); err != nil {
		return err
	}
	if err := unix.Chdir(dir); err != nil {
		return err
	}
	c := &check{suite: s, name: name, dir: dir}
	c.actor = actor{check: c, user: root}
	run(c)
	s.become(root)
	if err := unix.Chdir(s.dir); err != nil {
		return err
	}
	return errors.Join(c.setupErr, os.RemoveAll(dir))
}

// check is the state of a running check. Its embedded actor is root.
type check struct {
	actor
	suite    *suite
	name     string
	dir      string // absolute path of the check's working directory
	setupErr error  // first error from a setup step
}

// as returns an actor that makes calls as u.
func (c *check) as(u user) actor { return actor{check: c, user: u} }

// part runs a subcheck in its own empty directory.
func (c *check) part(name string, run func(c *check)) {
	err := c.suite.check(c.name+"/"+name, run)
	c.must(errors.Join(err, unix.Chdir(c.dir)))
}

// each runs a subcheck for each of the given file types.
func (c *check) each(kinds []kind, run func(c *check, k kind)) {
	for _, k := range kinds {
		c.part(k.String(), func(c *check) { run(c, k) })
	}
}

// must records the error of a setup step. A setup error invalidates the check and aborts the run.
func (c *check) must(err error) {
	if err != nil && c.setupErr == nil {
		_, file, line, _ := runtime.Caller(1)
		c.setupErr = fmt.Errorf("%s:%d: %w", filepath.Base(file), line, err)
	}
}

// result records the outcome of an expectation. The text got describes the actual result in the
// failure report.
func (c *check) result(ok bool, expectation, got string) {
	s := c.suite
	s.report.Expectations++
	e := s.explanation(c.name, expectation)
	switch {
	case ok && e == nil:
		return
	case ok:
		got = "passed, but explained.go lists it as a known deviation: " + e.reason
	case e != nil:
		s.report.Explained++
		return
	}
	s.report.Failures = append(s.report.Failures, Failure{Check: c.name, Expectation: expectation, Got: got})
}

// returned expects err to match one of want, or to be nil if want is empty.
func (c *check) returned(err error, what string, want []error) {
	if len(want) == 0 {
		c.result(err == nil, what, got(err))
		return
	}
	names := make([]string, len(want))
	for i, w := range want {
		names[i] = name(w)
	}
	ok := slices.ContainsFunc(want, func(w error) bool { return errors.Is(err, w) })
	c.result(ok, what+" = "+strings.Join(names, " or "), got(err))
}

func got(err error) string { return "got " + name(err) }

func name(err error) string {
	if err == nil {
		return "success"
	} else if errno, ok := errors.AsType[syscall.Errno](err); ok {
		return unix.ErrnoName(errno)
	}
	return err.Error()
}
