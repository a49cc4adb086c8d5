package replicationtest

import (
	"math/rand/v2"
	"path/filepath"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/internal/faultfs"
	"github.com/remora-storage/remora/internal/replication"
)

// FS returns the machine's disk.
func (m *Machine) FS() disk.FS { return m.fs }

// Root returns the node's directory.
func (m *Machine) Root() string { return m.root }

// DiskDir returns the path of the disk directory.
func (m *Machine) DiskDir() string { return filepath.Join(m.root, "disk-0") }

// ReplicaID returns the ID of the replica.
func (m *Machine) ReplicaID() diskdir.ID { return m.replica }

// ReplicaDir returns the path of the replica's directory.
func (m *Machine) ReplicaDir() string {
	return filepath.Join(m.DiskDir(), "replicas", m.replica.String())
}

// Wreck returns the image that a crash at this instant would leave of the in-memory disk. The
// machine keeps running.
func (m *Machine) Wreck(cut faultfs.Cut) *faultfs.FS {
	mem, ok := m.fs.(*faultfs.FS)
	require.True(m.t, ok, "only an in-memory disk can be crashed")
	return mem.Image(rand.New(rand.NewPCG(m.rng.Uint64(), 1)), cut, nil)
}

// Key returns the volume's key, or nil if the volume is not encrypted.
func (m *Machine) Key() []byte { return m.key }

// Group returns the replication.Group that implements the volume's log.
func (m *Machine) Group() *replication.Group { return m.group }

// Now returns the expected state of the volume, in the format of DescribeFS.
func (h *History) Now() string { return h.states[len(h.states)-1] }
