package main

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/longtest"
)

// moved are Go types that have another name since the release. Their JSON must be the same.
var moved = strings.NewReplacer(
	"json dev.placement ", "json dev.podPlacement ",
	"sidecar/replication.Verdict", "sidecar/replication/catchup.Verdict",
	"sidecar/replication.scrubbed", "sidecar/replication/catchup.scrubAnswer",
)

// threeCopies is the one meaning that is another on purpose: in node mode, a new volume that names no class
// (docs/decisions/0013).
func threeCopies(list string) (now string) {
	for line := range strings.Lines(list) {
		if strings.Contains(line, "(mode node)") && !strings.Contains(line, "/class default") {
			line = strings.Replace(line, "class=default,replicas=1", "class=replicated,replicas=3", 1)
		}
		now += line
	}
	return now
}

// TestReleased: what was written against the last release goes on: nothing of its list is gone, or means something else.
func TestReleased(t *testing.T) {
	longtest.Skip(t)
	b, err := os.ReadFile("released.txt")
	require.NoError(t, err)
	released, err := parse(threeCopies(moved.Replace(string(b))))
	require.NoError(t, err)
	for _, kind := range []string{"annotation", "command", "environment", "exit", "flag", "http", "json", "metric", "object", "socket"} {
		require.Contains(t, string(b), kind+" ", "the list lacks a whole kind of things")
	}
	now, err := of("../..")
	require.NoError(t, err)
	require.Empty(t, released.broken(now), "people have written this against the release: keep it beside what is new")
}

func TestBroken(t *testing.T) {
	released, err := parse("flag remora a --b = int, default 3\njson a .b = string, or missing\njson a .c = string\nmetric m = counter {volume}\n")
	require.NoError(t, err)
	for _, c := range []struct{ name, now, found string }{
		{"the same, and more", "flag remora a --b = int, default 3\njson a .b = string\njson a .c = string\njson a .d = string\nmetric m = counter {volume}", ""},
		{"a name", "flag remora a --bb = int, default 3\njson a .b = string\njson a .c = string\nmetric m = counter {volume}", "flag remora a --b is gone (it was int, default 3)"},
		{"a default", "flag remora a --b = int, default 4\njson a .b = string\njson a .c = string\nmetric m = counter {volume}", "flag remora a --b was int, default 3, and is int, default 4"},
		{"a key that was always there", "flag remora a --b = int, default 3\njson a .b = string\njson a .c = string, or missing\nmetric m = counter {volume}",
			"json a .c was string, and is string, or missing"},
		{"labels", "flag remora a --b = int, default 3\njson a .b = string\njson a .c = string\nmetric m = counter {}", "metric m was counter {volume}, and is counter {}"},
	} {
		now, err := parse(c.now)
		require.NoError(t, err, c.name)
		require.Equal(t, c.found, strings.Join(released.broken(now), "\n"), c.name)
	}
	_, err = parse("no line")
	require.ErrorContains(t, err, "NAME = MEANING")
}
