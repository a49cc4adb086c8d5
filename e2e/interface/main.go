// Command interface lists what users, manifests, scripts and Go programs rely on in a release:
//
//   - commands and flags with their types and defaults, exit codes, and environment variables
//   - annotations and VolumeClass settings, with values that are accepted
//   - fields and columns of the Kubernetes objects, label keys, and reasons of events and conditions
//   - JSON keys, metrics, sockets and HTTP routes
//   - exported Go names of the public packages (see isPublic)
//
// hack/docgen checks the references in docs against that list. To see what has changed since a release,
// compare the output for two source trees:
//
//	go run ./e2e/interface [DIR]
package main

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
)

func main() {
	dir := "."
	if len(os.Args) > 1 {
		dir = os.Args[1]
	}
	l, err := of(dir)
	if err != nil {
		fmt.Fprintln(os.Stderr, "interface:", err)
		os.Exit(1)
	}
	fmt.Print(l)
}

// list maps each name in the interface to its meaning, such as a type or a default value.
type list map[string]string

// of returns the interface of the source tree in dir.
func of(dir string) (list, error) {
	l := list{}
	s, err := read(dir)
	if err != nil {
		return nil, err
	}
	s.keys(l)
	s.reasons(l)
	s.exports(l)
	s.metrics(l)
	s.names(l)
	if err := objects(dir, l); err != nil {
		return nil, err
	}
	return l, programs(dir, s, l)
}

// String returns one sorted "name = meaning" line per entry.
func (l list) String() string {
	var b strings.Builder
	for _, name := range slices.Sorted(maps.Keys(l)) {
		fmt.Fprintf(&b, "%s = %s\n", name, l[name])
	}
	return b.String()
}
