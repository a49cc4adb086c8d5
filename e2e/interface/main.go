// Command interface lists what users, manifests, scripts and Go programs rely on in a release:
//
//   - commands and flags with their types and defaults, exit codes, and environment variables
//   - annotations and VolumeClass settings, with values that are accepted
//   - fields and columns of the Kubernetes objects, label keys, and reasons of events and conditions
//   - JSON keys, metrics, sockets and HTTP routes
//   - exported Go names of the public packages (see isPublic)
//
// To record a release:
//
//	go run ./e2e/interface [DIR] > e2e/interface/released/COMMIT.txt
//
// DIR has the source of any commit (git archive): its programs are built and run, and its source is
// parsed. A test compares every file in released/ with the working tree. New names pass. The test
// does not cover the behavior behind a name.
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
	l, err := of(dir, false)
	if err != nil {
		fmt.Fprintln(os.Stderr, "interface:", err)
		os.Exit(1)
	}
	fmt.Print(l)
}

// list maps each name in the interface to its meaning, such as a type or a default value.
type list map[string]string

// of returns the interface of the source tree in dir. See source.keys for nested.
func of(dir string, nested bool) (list, error) {
	l := list{}
	s, err := read(dir)
	if err != nil {
		return nil, err
	}
	s.keys(l, nested)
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

func parse(text string) (list, error) {
	l := list{}
	for line := range strings.Lines(text) {
		name, meaning, ok := strings.Cut(strings.TrimSuffix(line, "\n"), " = ")
		if !ok {
			return nil, fmt.Errorf("invalid line %q: want NAME = MEANING", line)
		}
		l[name] = meaning
	}
	return l, nil
}

// broken describes each entry of the released list l that is missing or incompatible in now.
func (l list) broken(now list) (found []string) {
	for _, name := range slices.Sorted(maps.Keys(l)) {
		was := l[name]
		switch is, ok := now[name]; {
		case !ok:
			found = append(found, fmt.Sprintf("%s is gone (it was %s)", name, was))
		case !compatible(was, is):
			found = append(found, fmt.Sprintf("%s was %s, and is %s", name, was, is))
		}
	}
	return found
}

// compatible reports whether the meaning of a name still includes its released meaning.
func compatible(was, is string) bool {
	if strings.HasPrefix(was, "name=") { // a sidecar's --volume argument, which may gain settings
		settings := strings.Split(is, ",")
		return !slices.ContainsFunc(strings.Split(was, ","), func(s string) bool { return !slices.Contains(settings, s) })
	}
	// An optional JSON key may become a key that is always present.
	return is == was || is == strings.TrimSuffix(was, optionalSuffix)
}
