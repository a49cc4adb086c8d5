package conformance

import (
	"fmt"
	"regexp"

	"golang.org/x/sys/unix"
)

// FSRemora is the file system with explanations of its own.
const FSRemora = "remora"

// explanation is why expectations are not met.
type explanation struct {
	fs          string         // "" is every file system on Linux
	callers     string         // "named" or "unnamed": only on kernels where FUSE servers are told who asks, or not; "" is all
	check       *regexp.Regexp // names of checks
	expectation *regexp.Regexp
	reason      string
	used        bool // it matched something in this run
}

// explanations is the one table of what is not as POSIX, or as pjdfstest, has it. Each must explain something in a whole run, and all
// that it matches must fail.
func explanations() []explanation {
	return []explanation{
		{check: re(`times/success/lchown without change/.*`), expectation: re(`lstat from/file ctime is unchanged`),
			reason: "Linux updates ctime on every chown; POSIX allows it to stay unchanged if both IDs are -1"},
		{check: re(`chown/set-id/dir`), expectation: re(`lstat file mode 0555`),
			reason: "Linux does not clear the set-ID bits of a directory, where they have a different meaning"},
		{check: re(`unlink/types/dir`), expectation: re(`unlink dir = EPERM`),
			reason: "unlink(2) of a directory returns EISDIR on Linux"},
		{fs: "xfs", check: re(`create/device/largest numbers/.*`), expectation: re(`.*`),
			reason: "XFS stores only 14 bits of the major and 18 bits of the minor device number"},
		{fs: "xfs", check: re(`symlink/target/4095 bytes`), expectation: re(`.*`),
			reason: "XFS limits symlink targets to 1023 bytes"},
		{fs: FSRemora, check: re(`times/success/read(link)?/.*`), expectation: re(`lstat from/file atime is updated`),
			reason: "Remora does not update atime on reads (docs/semantics.md)"},
		{fs: FSRemora, callers: "named", check: re(`chmod/set-id/.* 6767 by 65533:65533,65534`), expectation: re(`f?l?stat.* mode 2767`),
			reason: "set-group-ID has no effect without group execute permission; " +
				"FUSE passes only the caller's primary group"},
		{fs: FSRemora, callers: "unnamed", check: re(`chmod/set-id/.* 6767 by 65533:65533`), expectation: re(`f?l?stat.* mode 0767`),
			reason: "set-group-ID has no effect without group execute permission; " +
				"FUSE requests that set-ID bits be cleared, but does not specify which"},
	}
}

func re(s string) *regexp.Regexp { return regexp.MustCompile("^(?:" + s + ")$") }

// ofFileSystem returns the explanations that count for it.
func explanationsFor(fs string) []*explanation {
	var all []*explanation
	for _, e := range explanations() {
		if (e.fs == "" || e.fs == fs) && (e.callers == "" || e.callers == callers()) {
			all = append(all, &e)
		}
	}
	return all
}

// callers is "unnamed" from Linux 6.12 on, where mounts may map user IDs.
func callers() string {
	var name unix.Utsname
	var major, minor int
	_ = unix.Uname(&name) // nothing to fail
	_, _ = fmt.Sscanf(unix.ByteSliceToString(name.Release[:]), "%d.%d", &major, &minor)
	if major > 6 || major == 6 && minor >= 12 {
		return "unnamed"
	}
	return "named"
}

// explanation returns the first one of an expectation, or nil.
func (s *suite) explanation(check, expectation string) *explanation {
	for _, e := range s.explanations {
		if e.check.MatchString(check) && e.expectation.MatchString(expectation) {
			e.used = true
			return e
		}
	}
	return nil
}

// unusedExplanations makes failures of explanations that match nothing.
func (s *suite) unusedExplanations() {
	for _, e := range s.explanations {
		if !e.used {
			s.report.Failures = append(s.report.Failures, Failure{Check: "explained.go",
				Expectation: e.check.String() + " " + e.expectation.String(), Got: "matches no expectation"})
		}
	}
}
