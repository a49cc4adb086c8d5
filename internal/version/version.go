// Package version reports the version, commit and toolchain of the running binary, as recorded at
// build time.
package version

import (
	"cmp"
	"regexp"
	"runtime"
	"runtime/debug"
	"strconv"
	"strings"
)

// stamp is the output of `git describe --always --dirty`, which make sets through the linker. The
// VCS information from go build takes precedence, but it is missing in a linked worktree or with
// -buildvcs=false.
var stamp string

// release is the version passed to `make release`, such as v1.2.3, with the suffix +dirty if the
// tree had uncommitted changes. It is set through the linker.
var release string

// Unknown is the placeholder for information that the build did not record.
const Unknown = "unknown"

// Info describes how a binary was built.
type Info struct {
	Version  string `json:"version"`            // v1.2.3, a Go pseudo-version, or "dev"
	Commit   string `json:"commit"`             // Unknown if built without version control
	Time     string `json:"time,omitempty"`     // commit time in RFC 3339 format
	Modified *bool  `json:"modified,omitempty"` // uncommitted changes; nil if unknown
	Go       string `json:"go"`                 // Go version
	Platform string `json:"platform"`           // for example linux/amd64
}

// Read returns the build information of the running binary.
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
	// The binary was built by go install ...@VERSION, so its source is unmodified.
	if commit, ok := ofModule(build.Main); ok {
		modified := false
		i.Commit, i.Modified = cmp.Or(commit, Unknown), &modified
	} else if stamp != "" {
		commit, modified := strings.CutSuffix(stamp, "-dirty")
		i.Commit, i.Modified = commit, &modified
	}
	return i
}

// ofModule reports whether the binary was built from a published module. It also returns the commit
// if the module has a pseudo-version such as v0.0.0-TIME-COMMIT.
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

// published matches release versions, which have a container image. pseudo matches the
// pseudo-versions that Go generates for untagged commits.
var (
	published = regexp.MustCompile(`^v(\d+\.\d+\.\d+(?:-[0-9A-Za-z.-]+)?)(\+dirty)?$`)
	pseudo    = regexp.MustCompile(`[-.]\d{14}-[0-9a-f]{12}(\+dirty)?$`)
)

// Image returns image with its tag replaced by this version: NAME:1.2.3 or NAME:1.2.3_dirty. If
// this binary is not a release, image is returned unchanged.
func (i Info) Image(image string) string {
	m := published.FindStringSubmatch(i.Version)
	if m == nil || pseudo.MatchString(i.Version) {
		return image
	}
	name, _, _ := strings.Cut(image, ":")
	return name + ":" + m[1] + strings.Replace(m[2], "+", "_", 1)
}

// String returns one line with the version, the commit and whether there were uncommitted changes.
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

// Labels returns the labels of the metric remora_build_info.
func (i Info) Labels() map[string]string {
	modified := Unknown
	if i.Modified != nil {
		modified = strconv.FormatBool(*i.Modified)
	}
	return map[string]string{"version": i.Version, "commit": i.Commit, "modified": modified, "goversion": i.Go}
}
