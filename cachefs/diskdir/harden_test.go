package diskdir

import (
	"bytes"
	"math/rand/v2"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/faultfs"
)

// TestOpenMakesSuperblockDurable kills a process after it writes a replica's superblock but before
// the sync. The next process relies on that superblock, for example to trim the journal, so a later
// power cut must not restore the older version.
func TestOpenMakesSuperblockDurable(t *testing.T) {
	const seed = 11
	random := func() *bytes.Reader { return bytes.NewReader(bytes.Repeat([]byte{7}, 64)) }
	rng := rand.New(rand.NewPCG(seed, 1))
	fs := faultfs.New(rng)
	d, err := Open(fs, "disk-0", "tenant", 1<<20, random())
	require.NoError(t, err)
	r, err := d.CreateReplica(ReplicaInfo{Replica: 3, Group: 9, VolumeUID: "uid", Volume: "v"})
	require.NoError(t, err)
	old, saved := GroupState{Term: 2, Members: []byte{1}}, GroupState{Term: 3, Members: []byte{1, 2}, Installing: true}
	require.NoError(t, r.SaveGroupCheckpoint(store.Checkpoint{Index: 10}, 100, old))
	fs.Watch(&faultfs.Hooks{Before: func(op *faultfs.Op) error {
		if op.Kind == faultfs.Sync {
			return faultfs.ErrPretend // simulates a crash before the sync takes effect
		}
		return nil
	}})
	require.NoError(t, r.SaveGroupCheckpoint(store.Checkpoint{Index: 20}, 200, saved))

	lost := fs.Image(rng, faultfs.LoseAll, nil) // precondition: the new superblock is not durable yet
	require.Equal(t, old, readAgain(t, lost, random()).GroupState())

	killed := fs.Image(rng, faultfs.Killed, nil)
	next := readAgain(t, killed, random())
	require.Equal(t, saved, next.GroupState())
	last := readAgain(t, killed.Image(rng, faultfs.LoseAll, nil), random())
	require.Equal(t, saved, last.GroupState(), "a power cut reverted a superblock that a process had read")
	require.Equal(t, next.Checkpoint(), last.Checkpoint())
	require.Equal(t, next.JournalFrom(), last.JournalFrom())
}

// TestFailedSaveKeepsOldCheckpoint checks that a replica still reports its old checkpoint after a
// failed save. The disk may hold only the old checkpoint, and the journal is trimmed according to
// the reported one.
func TestFailedSaveKeepsOldCheckpoint(t *testing.T) {
	rng := rand.New(rand.NewPCG(12, 1))
	random := bytes.NewReader(bytes.Repeat([]byte{7}, 64))
	fs := faultfs.New(rng)
	d, err := Open(fs, "disk-0", "tenant", 1<<20, random)
	require.NoError(t, err)
	r, err := d.CreateReplica(ReplicaInfo{Replica: 3, Group: 9, VolumeUID: "uid", Volume: "v"})
	require.NoError(t, err)
	require.NoError(t, r.SaveGroupCheckpoint(store.Checkpoint{Index: 10}, 100, GroupState{Term: 2}))
	fs.Watch(&faultfs.Hooks{Before: func(op *faultfs.Op) error {
		if op.Kind == faultfs.Sync {
			return syscall.EIO
		}
		return nil
	}})
	require.ErrorIs(t, r.SaveGroupCheckpoint(store.Checkpoint{Index: 20}, 200, GroupState{Term: 3, Installing: true}), syscall.EIO)
	require.Equal(t, uint64(100), r.JournalFrom())
	require.Equal(t, store.Checkpoint{Index: 10}, r.Checkpoint())
	require.Equal(t, GroupState{Term: 2}, r.GroupState())
}

// TestOpenRewritesSuperblockAfterFailedSync checks that Open rewrites the superblock. After a
// failed sync, the kernel still serves the new data but considers the page clean, so another sync
// alone would write nothing.
func TestOpenRewritesSuperblockAfterFailedSync(t *testing.T) {
	for seed := range uint64(20) { // try many seeds, as a failed sync may still persist the page
		rng := rand.New(rand.NewPCG(seed, 1))
		random := func() *bytes.Reader { return bytes.NewReader(bytes.Repeat([]byte{7}, 64)) }
		fs := faultfs.New(rng)
		d, err := Open(fs, "disk-0", "tenant", 1<<20, random())
		require.NoError(t, err)
		r, err := d.CreateReplica(ReplicaInfo{Replica: 3, Group: 9, VolumeUID: "uid", Volume: "v"})
		require.NoError(t, err)
		fs.Watch(&faultfs.Hooks{Before: func(op *faultfs.Op) error {
			if op.Kind == faultfs.Sync {
				return syscall.EIO
			}
			return nil
		}})
		saved := GroupState{Term: 3, Members: []byte{1, 2}, Installing: true}
		require.ErrorIs(t, r.SaveGroupCheckpoint(store.Checkpoint{Index: 20}, 200, saved), syscall.EIO)
		killed := fs.Image(rng, faultfs.Killed, nil)
		read := readAgain(t, killed, random()).GroupState()
		require.Equal(t, saved, read, "precondition: the page cache has the new superblock")
		require.Equal(t, read, readAgain(t, killed.Image(rng, faultfs.LoseAll, nil), random()).GroupState(), "seed %d", seed)
	}
}

// readAgain opens the replica as a new process would.
func readAgain(t *testing.T, fs *faultfs.FS, random *bytes.Reader) *Replica {
	d, err := Open(fs, "disk-0", "tenant", 1<<20, random)
	require.NoError(t, err)
	r, err := d.OpenReplica(3)
	require.NoError(t, err)
	return r
}
