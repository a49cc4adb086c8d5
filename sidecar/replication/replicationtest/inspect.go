package replicationtest

import (
	"math/rand/v2"
	"path/filepath"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/disk/faultfs"
	"github.com/remora-storage/remora/sidecar/replication"
)

// FS is the disk.
func (m *Machine) FS() disk.FS { return m.fs }

// Root is the directory of the node.
func (m *Machine) Root() string { return m.root }

// DiskDir is the disk directory.
func (m *Machine) DiskDir() string { return filepath.Join(m.root, "disk-0") }

// ReplicaID names the replica.
func (m *Machine) ReplicaID() diskdir.ID { return m.replica }

// ReplicaDir is the replica's directory.
func (m *Machine) ReplicaDir() string {
	return filepath.Join(m.DiskDir(), "replicas", m.replica.String())
}

// Wreck is what a crash at this moment would leave of a disk in memory. The machine goes on.
func (m *Machine) Wreck(cut faultfs.Cut) *faultfs.FS {
	mem, ok := m.fs.(*faultfs.FS)
	require.True(m.t, ok, "only an in-memory disk can be crashed")
	return mem.Image(rand.New(rand.NewPCG(m.rng.Uint64(), 1)), cut, nil)
}

// Key is the volume's key; nil: sealing is off.
func (m *Machine) Key() []byte { return m.key }

// Group is the volume's log.
func (m *Machine) Group() *replication.Group { return m.group }

// Now is what the volume should look like, as DescribeFS says it.
func (h *History) Now() string { return h.states[len(h.states)-1] }
