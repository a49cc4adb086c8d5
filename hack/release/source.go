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

// release is what is released: a version, and where its sources are from.
type release struct {
	root    string // folder of the sources
	version string // v1.2.3; with +dirty behind it where the tree had changes
	commit  string
	time    time.Time // of the commit: the only time in any file
	changes []string  // paths that differ from the commit, the first few
}

// semantic is the grammar of semver.org behind a v, without build metadata: the tree's state stands there.
var semantic = regexp.MustCompile(`^v(0|[1-9]\d*)\.(0|[1-9]\d*)\.(0|[1-9]\d*)(-(0|[1-9]\d*|\d*[a-zA-Z-][0-9a-zA-Z-]*)(\.(0|[1-9]\d*|\d*[a-zA-Z-][0-9a-zA-Z-]*))*)?$`)

// look checks the version and reads the state of the sources in root.
func newRelease(root, version string) (release, error) {
	r := release{root: root, version: version}
	if !semantic.MatchString(version) {
		return r, fmt.Errorf("version %q is not a semantic version; allowed: vMAJOR.MINOR.PATCH[-PRERELEASE]; "+
			"fix: make release VERSION=v0.2.0", version)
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
	// The clone may belong to another user than the one who releases.
	out, err := exec.Command("git", append([]string{"-c", "safe.directory=*", "-C", r.root}, args...)...).Output()
	var failed *exec.ExitError
	if errors.As(err, &failed) {
		return "", fmt.Errorf("git %s: %w: %s", args[0], err, strings.TrimSpace(string(failed.Stderr)))
	}
	return string(out), err
}

// number is the version without the v, as Helm writes it.
func (r release) number() string { return strings.TrimPrefix(r.version, "v") }

// tag is the version as a tag of an image can be: it has no +.
func (r release) tag() string { return strings.ReplaceAll(r.number(), "+", "_") }

func (r release) name(rest string) string { return "remora-" + r.number() + rest }

// ldflags are what `remora version` says.
func (r release) ldflags() string {
	const variables = "-X github.com/remora-storage/remora/version."
	stamp := r.commit
	if len(r.changes) > 0 {
		stamp += "-dirty"
	}
	return variables + "release=" + r.version + " " + variables + "stamp=" + stamp
}
