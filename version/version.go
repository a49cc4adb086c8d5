// Package version says which program this is: its version and commit, as the build stamped them, and what it was built with.
package version

import (
	"cmp"
	"regexp"
	"runtime"
	"runtime/debug"
	"strconv"
	"strings"
)

// stamp is what `git describe --always --dirty` said, where make built the program; set by the linker. The stamps of go build come first,
// but there are none in a linked worktree, or with -buildvcs=false.
var stamp string

// release is the version that `make release` was told, set by the linker: v1.2.3, and +dirty behind it where the tree had changes.
var release string

// Unknown stands where the build knew nothing.
const Unknown = "unknown"

// Info is a program's origin.
type Info struct {
	Version  string `json:"version"`            // v1.2.3, a pseudo-version of Go modules, or dev
	Commit   string `json:"commit"`             // Unknown: built without version control
	Time     string `json:"time,omitempty"`     // of the commit, RFC 3339
	Modified *bool  `json:"modified,omitempty"` // the tree had changes that are in no commit; nil: not known
	Go       string `json:"go"`                 // version of Go
	Platform string `json:"platform"`           // linux/amd64
}

// Read returns the running program's.
func Read() Info {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		info = &debug.BuildInfo{}
	}
	return read(info, stamp, release)
}

func read(build *debug.BuildInfo, stamp, release string) Info {
	i := Info{Version: cmp.Or(release, build.Main.Version), Commit: Unknown, Go: runtime.Version(), Platform: runtime.GOOS + "/" + runtime.GOARCH}
	if i.Version == "" || i.Version == "(devel)" {
		i.Version = "dev"
	}
	for _, s := range build.Settings {
		switch s.Key {
		case "vcs.revision":
			i.Commit = s.Value
		case "vcs.time":
			i.Time = s.Value
		case "vcs.modified":
			modified := s.Value == "true"
			i.Modified = &modified
		}
	}
	if i.Commit != Unknown {
		return i
	}
	if commit, ok := ofModule(build.Main); ok { // go install ...@VERSION: of a module that nobody can have changed
		modified := false
		i.Commit, i.Modified = cmp.Or(commit, Unknown), &modified
	} else if stamp != "" {
		commit, modified := strings.CutSuffix(stamp, "-dirty")
		i.Commit, i.Modified = commit, &modified
	}
	return i
}

// ofModule tells whether the program was built from a published module, and the commit if that is in its version: v0.0.0-TIME-COMMIT.
func ofModule(m debug.Module) (commit string, published bool) {
	if m.Sum == "" {
		return "", false
	}
	base, _, _ := strings.Cut(m.Version, "+")
	parts := strings.Split(base, "-")
	if last := parts[len(parts)-1]; len(parts) > 2 && len(last) == 12 && strings.Trim(last, "0123456789abcdef") == "" {
		commit = last
	}
	return commit, true
}

// published are versions that have an image; pseudo are those that Go makes up for commits between them.
var (
	published = regexp.MustCompile(`^v(\d+\.\d+\.\d+(?:-[0-9A-Za-z.-]+)?)(\+dirty)?$`)
	pseudo    = regexp.MustCompile(`[-.]\d{14}-[0-9a-f]{12}(\+dirty)?$`)
)

// Image is the image of this version, where image is that of another: NAME:1.2.3, or NAME:1.2.3_dirty. A program that is no release has the other's.
func (i Info) Image(image string) string {
	m := published.FindStringSubmatch(i.Version)
	if m == nil || pseudo.MatchString(i.Version) {
		return image
	}
	name, _, _ := strings.Cut(image, ":")
	return name + ":" + m[1] + strings.Replace(m[2], "+", "_", 1)
}

// String is one line: version, commit and state of the tree.
func (i Info) String() string {
	switch {
	case i.Commit == Unknown && i.Modified == nil:
		return i.Version + " (built without version control: commit unknown)"
	case i.Commit == Unknown:
		return i.Version
	case *i.Modified:
		return i.Version + " (commit " + i.Commit + ", with uncommitted changes)"
	}
	return i.Version + " (commit " + i.Commit + ")"
}

// Labels are those of the metric remora_build_info.
func (i Info) Labels() map[string]string {
	modified := Unknown
	if i.Modified != nil {
		modified = strconv.FormatBool(*i.Modified)
	}
	return map[string]string{"version": i.Version, "commit": i.Commit, "modified": modified, "goversion": i.Go}
}
