// Package apipath builds and checks the paths of requests to the Kubernetes API server.
//
// Kubernetes does not validate many fields that name another object, such as a pod's claim names and
// owner references. In a path, such a value could select any object that the requester may read.
package apipath

import (
	"errors"
	"fmt"
	"strings"

	"k8s.io/apimachinery/pkg/util/validation"
)

// ErrInvalid means that a value cannot be part of a path. No object has such a name.
var ErrInvalid = errors.New("not a valid Kubernetes name")

// Join returns the path with the given segments, such as "v1", "namespaces", "shop", "pods", "db-0".
// The apiVersion is "VERSION" or "GROUP/VERSION". Every other segment must be a single name.
func Join(apiVersion string, names ...string) (string, error) {
	segments := []string{"api", apiVersion}
	if group, version, grouped := strings.Cut(apiVersion, "/"); grouped {
		segments = []string{"apis", group, version}
	}
	segments = append(segments, names...)
	if err := checkNames(segments); err != nil {
		return "", err
	}
	return "/" + strings.Join(segments, "/"), nil
}

// Check returns ErrInvalid unless path is absolute, and consists only of valid names. It cannot detect
// a name that contains a slash, so it does not replace Join.
func Check(path string) error {
	relative, absolute := strings.CutPrefix(path, "/")
	if !absolute {
		return fmt.Errorf("path %.300q: %w: it must start with a slash", path, ErrInvalid)
	}
	if err := checkNames(strings.Split(relative, "/")); err != nil {
		return fmt.Errorf("path %.300q: %w", path, err)
	}
	return nil
}

func checkNames(names []string) error {
	for _, name := range names {
		if len(validation.IsDNS1123Subdomain(name)) > 0 {
			return fmt.Errorf("%.300q is %w; allowed: at most 253 lowercase letters, digits, dashes and dots", name, ErrInvalid)
		}
	}
	return nil
}
