package main

import (
	"os"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"
)

// TestSource lists a small module. It has each way in which the product spells a reason.
func TestSource(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.CopyFS(dir, fstest.MapFS{
		"go.mod": {Data: []byte("module example")},
		"api/v1/a.go": {Data: []byte(`package v1
			const (
				Label = group + "/slot"
				group = "remora.dev"
				reasonUsed, reasonUnused = "Constant", "Unused"
			)
			type Event struct{ Reason string; count int }
			func (e *Event) Tell(warning bool, reason, message string) (err error) {
				e.Tell(true, "Argument", "NoReason")
				e.Reason = "Assigned"
				print(Event{Reason: "Keyed"}, Event{"Positional", 1}, Event{Reason: "lowercase"}, reasonUsed)
				return serve("POST /snapshots")
			}`)},
	}))
	s, err := read(dir)
	require.NoError(t, err)
	l := list{}
	s.reasons(l)
	s.exports(l)
	s.names(l)
	require.Equal(t, `go api/v1.Event = struct
go api/v1.Event.Reason = string
go api/v1.Event.Tell = func(bool, string, string) (error)
go api/v1.Label = const "remora.dev/slot"
http api/v1 POST /snapshots = answered
key remora.dev/slot = known
reason Argument = reported
reason Assigned = reported
reason Constant = reported
reason Keyed = reported
reason Positional = reported
`, l.String())
}
