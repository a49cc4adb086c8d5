package datadisk

import (
	"crypto/sha256"
	"fmt"
	"path/filepath"
	"strings"

	"k8s.io/apimachinery/pkg/util/validation"
)

// Spec is a disk that the administrator has listed.
type Spec struct {
	Path string // where its file system is mounted
	Tags []string
}

// ParseSpecs parses values of the form PATH or PATH:TAG,TAG. root is the node's data directory, which
// may be one of them.
func ParseSpecs(root string, values []string) (specs []Spec, _ error) {
	for _, value := range values {
		path, tags, tagged := strings.Cut(value, ":")
		if !filepath.IsAbs(path) || filepath.Clean(path) != path || path == "/" {
			return nil, fmt.Errorf("--disk %q: allowed is PATH or PATH:TAG,TAG, with an absolute path other than / "+
				"and without ., .. or a trailing slash", value)
		}
		s := Spec{Path: path}
		if tagged {
			s.Tags = strings.Split(tags, ",")
		}
		for _, tag := range s.Tags {
			if len(validation.IsDNS1123Label(tag)) > 0 {
				return nil, fmt.Errorf("--disk %q: invalid tag %q; allowed: lowercase letters, digits and -", value, tag)
			}
		}
		for _, other := range specs {
			if other.Path == path || nested(path, other.Path) {
				return nil, fmt.Errorf("--disk %q: overlaps the disk %s; fix: list each disk once, with all of its tags",
					value, other.Path)
			}
		}
		if nested(path, root) {
			return nil, fmt.Errorf("--disk %q: overlaps --root %s; fix: mount the disk elsewhere", value, root)
		}
		specs = append(specs, s)
	}
	return specs, nil
}

func nested(a, b string) bool { return strings.HasPrefix(a, b+"/") || strings.HasPrefix(b, a+"/") }

// idOf returns the ID of a disk other than the data directory. It is part of the names of disk
// directories, so it must never change.
func idOf(path string) string { return fmt.Sprintf("%.4x", sha256.Sum256([]byte(path))) }
