package main

import (
	"errors"
	"fmt"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// release describes the version being released and the state of its sources.
type release struct {
	root    string // root directory of the sources
	version string // such as v1.2.3, with the suffix +dirty if the tree has changes
	commit  string
	time    time.Time // commit time, the only timestamp in the artifacts
	changes []string  // the first few paths with uncommitted changes
	destination
}

// semantic matches a semver.org version with the prefix "v". Build metadata is not allowed, because
// it is reserved for the +dirty suffix.
var semantic = regexp.MustCompile(`^v(0|[1-9]\d*)\.(0|[1-9]\d*)\.(0|[1-9]\d*)(-(0|[1-9]\d*|\d*[a-zA-Z-][0-9a-zA-Z-]*)(\.(0|[1-9]\d*|\d*[a-zA-Z-][0-9a-zA-Z-]*))*)?$`)

// newRelease validates the version and reads the Git state of the sources in root.
func newRelease(root, version string) (release, error) {
	r := release{root: root, version: version}
	if !semantic.MatchString(version) {
		return r, fmt.Errorf("version %q is not a semantic version; allowed: vMAJOR.MINOR.PATCH[-PRERELEASE]; "+
			"fix: make release VERSION=v%s", version, treeVersion)
	}
	head, err := r.git("log", "-1", "--format=%H %ct")
	if err != nil {
		return r, fmt.Errorf("cannot determine the commit to release; fix: run in a Git clone: %w", err)
	}
	commit, seconds, _ := strings.Cut(strings.TrimSpace(head), " ")
	at, err := strconv.ParseInt(seconds, 10, 64)
	if err != nil {
		return r, fmt.Errorf("parse time of commit %s: %w", commit, err)
	}
	r.commit, r.time = commit, time.Unix(at, 0).UTC()
	if tagged, err := r.git("rev-parse", "--quiet", "--verify", "refs/tags/"+version+"^{commit}"); err == nil && strings.TrimSpace(tagged) != commit {
		return r, fmt.Errorf("version %s is already tagged at commit %s, but HEAD is %s; "+
			"fix: git checkout %s, or choose a new version", version, strings.TrimSpace(tagged), commit, version)
	}
	state, err := r.git("status", "--porcelain")
	if err != nil {
		return r, err
	}
	for line := range strings.Lines(state) {
		if len(r.changes) == 5 {
			r.changes = append(r.changes, "...")
			break
		}
		r.changes = append(r.changes, strings.TrimSpace(line[2:]))
	}
	if len(r.changes) > 0 {
		r.version += "+dirty"
	}
	return r, nil
}

func (r release) git(args ...string) (string, error) {
	// safe.directory is set because the clone may belong to a different user.
	out, err := exec.Command("git", append([]string{"-c", "safe.directory=*", "-C", r.root}, args...)...).Output()
	if failed, ok := errors.AsType[*exec.ExitError](err); ok {
		return "", fmt.Errorf("git %s: %w: %s", args[0], err, strings.TrimSpace(string(failed.Stderr)))
	}
	return string(out), err
}

// number returns the version without the prefix "v", as Helm expects it.
func (r release) number() string { return strings.TrimPrefix(r.version, "v") }

// tag returns the version as an image tag, which cannot contain "+".
func (r release) tag() string { return strings.ReplaceAll(r.number(), "+", "_") }

func (r release) image() string { return r.repository + ":" + r.tag() }

func (r release) name(rest string) string { return "remora-" + r.number() + rest }

// ldflags returns the linker flags that set the version and commit for `remora version`.
func (r release) ldflags() string {
	const variables = "-X github.com/remora-storage/remora/internal/version."
	stamp := r.commit
	if len(r.changes) > 0 {
		stamp += "-dirty"
	}
	return variables + "release=" + r.version + " " + variables + "stamp=" + stamp
}
