package main

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
)

// listing is the output of e2e/interface: sorted "NAME = MEANING" lines for everything that the
// binaries expose, such as "reason Degraded = reported" and "flag remora dev --nodes = int".
type listing string

// entry is one line of a listing.
type entry struct{ name, meaning string }

// listInterface runs e2e/interface, which builds the binaries, on the repository at root.
func listInterface(root string) (listing, error) {
	cmd := exec.Command("go", "run", "./e2e/interface")
	cmd.Dir, cmd.Stderr = root, os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("run e2e/interface: %w", err)
	}
	return listing(out), nil
}

// entries returns the entries whose names start with prefix, without that prefix.
func (l listing) entries(prefix string) (found []entry) {
	for line := range strings.Lines(string(l)) {
		if rest, ok := strings.CutPrefix(line, prefix); ok {
			name, meaning, _ := strings.Cut(strings.TrimSpace(rest), " = ")
			found = append(found, entry{name, meaning})
		}
	}
	return found
}

// reasons returns the reasons of all events and conditions.
func (l listing) reasons() (names []string) {
	for _, e := range l.entries("reason ") {
		names = append(names, e.name)
	}
	return names
}

// keys returns the keys of all labels, annotations, finalizers and taints, without their domain.
func (l listing) keys() (names []string) {
	for _, e := range l.entries("key remora.dev/") {
		names = append(names, e.name)
	}
	return names
}
