package main

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/dev"
)

func TestSnapshotGrammar(t *testing.T) {
	b := newBackups(t)
	b.succeeds("snapshot", "restore", "data-db-0@monday", "-n", "tenant", "--to", "copy-0")
	keys := dev.KeysDir(b.flags[1], "tenant")
	require.NoError(t, os.Link(b.flags[5], keys+"/data-db-0.key"))
	b.flags = append(b.flags[:4:4], "-n", "tenant")
	require.Regexp(t, `monday .* data-db-0@2`, b.succeeds("snapshot", "list"))
	require.Regexp(t, `volume +data-db-0@2`, b.succeeds("snapshot", "show", "monday"))
	require.Contains(t, b.succeeds("snapshot", "show", "monday", "-o", "json"), `"members"`)
	require.Equal(t, "+ /2\n", b.succeeds("snapshot", "diff", "data-db-0@first", "data-db-0@monday"))

	b.fails("no snapshot group of that name", "snapshot", "delete", "first")
	b.fails("remove the flag", "snapshot", "delete", "monday", "--force")
	// A volume hides a group of the same name.
	require.NoError(t, os.Link(keys+"/copy-0.key", keys+"/monday.key"))
	b.fails("specify a snapshot", "snapshot", "delete", "monday")
	require.NoError(t, os.Remove(keys+"/monday.key"))
	require.Equal(t, "monday is deleted\n", b.succeeds("snapshot", "delete", "monday"))
	left := b.succeeds("snapshot", "list", "data-db-0")
	require.Contains(t, left, "first")
	require.NotContains(t, left, "monday")

	b.flags = b.flags[:2]
	b.fails("snapshot monday was not created", "snapshot", "create", "monday", "-l", "app=db")
	b.fails("snapshot of data-db-0", "snapshot", "create", "data-db-0")
	b.fails("nothing is selected", "snapshot", "create", "monday", "-l", "")
	b.fails("remove --name", "snapshot", "create", "monday", "--volume", "data", "--name", "x")
	b.fails("remove the flag", "snapshot", "create", "monday", "--volume", "data", "--no-wait")
	b.fails("--before is allowed only", "snapshot", "create", "data-db-0", "--before", "true")
}
