package conformance

import (
	"fmt"
	"regexp"

	"golang.org/x/sys/unix"
)

// FSRemora is the value of Options.FileSystem that selects the explanations for Remora volumes.
const FSRemora = "remora"

// explanation documents a known deviation: the reason why the matching expectations fail.
type explanation struct {
	fs string // file system that it applies to; "" for all Linux file systems
	// callers restricts the explanation to kernels on which the function callers returns this
	// value. Empty means all kernels.
	callers     string
	check       *regexp.Regexp // matches the names of checks
	expectation *regexp.Regexp
	reason      string
	used        bool // matched an expectation in this run
}

// explanations returns all known deviations from POSIX or pjdfstest. In a full run, each
// explanation must match at least one expectation, and all expectations that it matches must fail.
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
			reason: "Remora does not update atime on reads (docs/use/semantics.md)"},
		{fs: FSRemora, callers: "named", check: re(`chmod/set-id/.* 6767 by 65533:65533,65534`), expectation: re(`f?l?stat.* mode 2767`),
			reason: "set-group-ID has no effect without group execute permission; " +
				"FUSE passes only the caller's primary group"},
		{fs: FSRemora, callers: "unnamed", check: re(`chmod/set-id/.* 6767 by 65533:65533`), expectation: re(`f?l?stat.* mode 0767`),
			reason: "set-group-ID has no effect without group execute permission; " +
				"FUSE requests that set-ID bits be cleared, but does not specify which"},
	}
}

func re(s string) *regexp.Regexp { return regexp.MustCompile("^(?:" + s + ")$") }

// explanationsFor returns the explanations that apply to a file system on the running kernel.
func explanationsFor(fs string) []*explanation {
	var all []*explanation
	for _, e := range explanations() {
		if (e.fs == "" || e.fs == fs) && (e.callers == "" || e.callers == callers()) {
			all = append(all, &e)
		}
	}
	return all
}

// callers returns "named" if FUSE requests identify the calling user, and "unnamed" from Linux 6.12
// on, where support for ID-mapped mounts removes that information.
func callers() string {
	var name unix.Utsname
	var major, minor int
	_ = unix.Uname(&name) // cannot fail with a valid pointer
	_, _ = fmt.Sscanf(unix.ByteSliceToString(name.Release[:]), "%d.%d", &major, &minor)
	if major > 6 || major == 6 && minor >= 12 {
		return "unnamed"
	}
	return "named"
}

// explanation returns the first explanation that matches an expectation and marks it as used, or
// returns nil.
func (s *suite) explanation(check, expectation string) *explanation {
	for _, e := range s.explanations {
		if e.check.MatchString(check) && e.expectation.MatchString(expectation) {
			e.used = true
			return e
		}
	}
	return nil
}

// unusedExplanations reports a failure for each explanation that matched no expectation.
func (s *suite) unusedExplanations() {
	for _, e := range s.explanations {
		if !e.used {
			s.report.Failures = append(s.report.Failures, Failure{Check: "explained.go",
				Expectation: e.check.String() + " " + e.expectation.String(), Got: "matches no expectation"})
		}
	}
}
