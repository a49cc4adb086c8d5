//go:build kube

package kube

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// TestSnapshotGrammar runs every snapshot command of kubectl remora on a claim.
func TestSnapshotGrammar(t *testing.T) {
	parallel(t)
	b, s := newBackup(t), newSpace(t)
	s.backedClass(b, "")
	class := s.storageClass("a", "parameters: {class: "+s.name+"}")
	start := func(name string) {
		s.apply(claimedStatefulSet(name, class, "1Gi", shell("app", "data", "exec tools wait")))
		s.ready(name + "-0")
	}
	start("db")
	s.inPod("db-0", "echo one >/data/old")
	require.Contains(t, s.mustRemora("snapshot", "create", "data-db-0"), "data-db-0@1")
	s.inPod("db-0", "echo two >/data/new; rm /data/old")
	s.mustRemora("snapshot", "create", "monday", "--volume", "data-db-0", "--no-wait")
	s.snapshotIn("monday", v1alpha1.SnapshotStored)

	require.Contains(t, s.mustRemora("snapshot", "show", "data-db-0@2", "-o", "json"), `"name": "monday"`)
	require.Contains(t, s.mustRemora("snapshot", "diff", "data-db-0@1", "data-db-0@monday"), "+ /new\n- /old")
	s.mustRemora("snapshot", "restore", "data-db-0@1", "--to", "data-copy-0")
	start("copy")
	require.Equal(t, "one\n", s.inPod("copy-0", "cat /data/old"))

	s.mustRemora("snapshot", "delete", "data-db-0@2")
	left := s.mustRemora("snapshot", "list", "data-db-0")
	require.Contains(t, left, "data-db-0@1")
	require.NotContains(t, left, "monday")
}
