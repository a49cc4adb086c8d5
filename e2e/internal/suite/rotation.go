package suite

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Turns is the number of parts into which CI divides the tests that it rotates.
const Turns = 8

// Turn selects one of those parts, counting from 1. It implements flag.Value. The zero value selects
// all of them.
type Turn int

func (t Turn) String() string { return strconv.Itoa(int(t)) }

// Set parses the number of a turn.
func (t *Turn) Set(text string) error {
	n, err := strconv.Atoi(text)
	if err != nil || n < 1 || n > Turns {
		return fmt.Errorf("invalid turn %q: want a number from 1 to %d", text, Turns)
	}
	*t = Turn(n)
	return nil
}

// core returns the tests that CI runs in every turn.
func core() []string {
	return []string{
		"TestClaimedStatefulSet", // a claim and a failover
		"TestClaimSnapshot",
		"TestSharedAcrossNodes",
		"TestUpgradeFromReleased",
	}
}

// Names returns the core tests and the turn's part of the other tests of InCI.
func (t Turn) Names(root string) ([]string, error) {
	all, err := InCI(root)
	if err != nil || t == 0 {
		return all, err
	}
	tests, err := Tests(root)
	if err != nil {
		return nil, err
	}
	durations, err := ReadDurations(root)
	if err != nil {
		return nil, err
	}
	names := core()
	var rotated []Test
	for _, name := range all {
		if function, _, _ := strings.Cut(name, "/"); !slices.Contains(names, name) {
			rotated = append(rotated, Test{name, slices.Contains(tests, Test{function, true})})
			durations[name] = durations[function]
		}
	}
	for _, test := range durations.Split(rotated, Turns)[t-1] {
		names = append(names, test.Name)
	}
	return names, nil
}
