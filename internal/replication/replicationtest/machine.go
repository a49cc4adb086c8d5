// Package replicationtest tests the storage stack, from cachefs down to a crashable disk, against a
// model file system. It compares the results of operations and the state that is recovered after a
// crash.
//
// A history is a sequence of random operations, and a state is the description of the file system
// after one operation. A machine is a node with one replica. An image is the content of a disk
// after a simulated crash.
package replicationtest

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/internal/faultfs"
	"github.com/remora-storage/remora/internal/replication"
	"github.com/remora-storage/remora/internal/replication/check/checktest"
)

// Machine is a node with one replica, usually on a disk that loses unsynced data in a crash.
type Machine struct {
	t       testing.TB
	fs      disk.FS
	root    string // directory of the node
	rng     *rand.Rand
	replica diskdir.ID
	epoch   record.Epoch
	key     []byte // the volume's key; nil disables encryption

	ledger *ledger
	tuning Tuning

	disk  *replication.Disk
	group *replication.Group
	vol   *cachefs.FS
}

// Tuning holds a machine's size limits. Small values let short histories trigger checkpoints and
// segment recycling.
type Tuning struct {
	SegmentBytes, CheckpointBytes int64
	ReserveBytes                  int64
	MemTableBytes                 uint64
	MaxDelay, ApplyDelay          time.Duration
	WriteAhead                    bool // that of replication.Config
}

// defaultTuning is the tuning of most histories.
var defaultTuning = Tuning{SegmentBytes: 1 << 20, CheckpointBytes: 1 << 20, MemTableBytes: 64 << 10, MaxDelay: time.Millisecond}

// ledger ensures that no epoch and no nonce is used twice. It is shared by all machines of a
// history, whichever crash image they start from.
type ledger struct {
	t      testing.TB
	mu     sync.Mutex
	epoch  record.Epoch
	nonces map[usedNonce]bool
}

func newLedger(t testing.TB) *ledger { return &ledger{t: t, nonces: map[usedNonce]bool{}} }

// usedNonce identifies a nonce and the incarnation whose subkey it was used with.
type usedNonce struct {
	incarnation record.Incarnation
	nonce       [12]byte
}

// next returns an unused epoch greater than known.
func (l *ledger) next(known record.Epoch) record.Epoch {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.epoch = max(l.epoch, known) + 1
	return l.epoch
}

// use records a nonce and fails the test if the nonce was used before.
func (l *ledger) use(i record.Incarnation, nonce [12]byte) {
	n := usedNonce{i, nonce}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.nonces[n] {
		l.t.Errorf("nonce %x of incarnation %d is used twice", nonce, i)
	}
	l.nonces[n] = true
}

// Nonces returns the number of distinct nonces used so far.
func (m *Machine) Nonces() int {
	m.ledger.mu.Lock()
	defer m.ledger.mu.Unlock()
	return len(m.ledger.nonces)
}

// keys returns the volume's keys, set up to fail the test if a nonce is reused.
func (m *Machine) keys() *seal.Keys {
	if m.key == nil {
		return nil
	}
	k, err := seal.New(m.key, "tenant")
	require.NoError(m.t, err)
	k.Audit = m.ledger.use
	return k
}

// lockedReader is a random source that is safe for use by background goroutines.
type lockedReader struct {
	mu sync.Mutex
	r  rngReader
}

func (l *lockedReader) Read(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.r.Read(b)
}

type rngReader struct{ r *rand.Rand }

func (r rngReader) Read(b []byte) (int, error) {
	for i := range b {
		b[i] = byte(r.r.Uint32())
	}
	return len(b), nil
}

const session = 77

// newMachine creates and starts a node in the existing directory root.
func newMachine(t testing.TB, rng *rand.Rand, fs disk.FS, root string, tuning Tuning) *Machine {
	m := &Machine{t: t, fs: fs, root: root, rng: rng, tuning: tuning, ledger: newLedger(t)}
	if rng.IntN(4) > 0 { // encrypt three out of four volumes
		m.key = make([]byte, seal.KeySize)
		_, _ = rngReader{rng}.Read(m.key)
	}
	m.Start(true)
	return m
}

// Start opens the disk directory, the replica and the file system, as a sidecar does. If format is
// set, it creates a new replica.
func (m *Machine) Start(format bool) {
	random := &lockedReader{r: rngReader{rand.New(rand.NewPCG(m.rng.Uint64(), 2))}}
	logger := slog.New(slog.DiscardHandler)
	m.disk, m.group, m.vol = nil, nil, nil
	dir, err := diskdir.Open(m.fs, filepath.Join(m.root, "disk-0"), "tenant", m.tuning.SegmentBytes, random)
	require.NoError(m.t, err)
	var replica *diskdir.Replica
	if format {
		m.replica, err = diskdir.NewID(random)
		require.NoError(m.t, err)
		replica, err = dir.CreateReplica(diskdir.ReplicaInfo{Replica: m.replica, Group: 9, VolumeUID: "uid", Volume: "v"})
	} else {
		replica, err = dir.OpenReplica(m.replica)
	}
	require.NoError(m.t, err)
	// Histories make small writes, so PlaceBytes is low to let some of them go directly to the
	// arena.
	m.disk, err = replication.OpenDisk(replication.Config{FS: m.fs, Rand: random, Logger: logger, CheckpointBytes: m.tuning.CheckpointBytes,
		MaxDelay: m.tuning.MaxDelay, ApplyDelay: m.tuning.ApplyDelay,
		MemTableBytes: m.tuning.MemTableBytes, ReserveBytes: m.tuning.ReserveBytes,
		PlaceBytes:    pick(m.rng, []int64{-1, 4096, 8192, 8192}),
		SealFileBytes: 1, MinFiledBlocks: 2, MovePause: 5 * time.Millisecond, WriteAhead: m.tuning.WriteAhead}, dir)
	require.NoError(m.t, err)
	m.disk.SetFormat(m.format())
	keys := m.keys()
	m.group, err = m.disk.OpenGroup(replication.GroupConfig{Replica: replica, Keys: keys, Logger: logger})
	require.NoError(m.t, err)
	_, err = m.group.Recover(m.t.Context())
	require.NoError(m.t, err)
	m.epoch = m.ledger.next(m.epoch)
	name := record.Name{Epoch: m.epoch, Incarnation: record.Incarnation(m.epoch)}
	salt := make([]byte, 8+seal.SaltSize)
	meta.PutEpoch(salt, m.epoch)
	_, _ = random.Read(salt[8:])
	require.NoError(m.t, m.group.BeginEpoch(m.t.Context(), &record.Record{Kind: record.Owner, Name: name,
		Muts: []record.Mutation{{Key: meta.SaltKey(uint32(name.Incarnation)), Value: salt}}}))
	m.vol, err = cachefs.Open(m.t.Context(), cachefs.Config{Log: m.group, State: m.group.Store(), Keys: keys, Epoch: name.Epoch, Incarnation: name.Incarnation,
		Session: session, NewSession: true, Size: 1 << 30, Now: time.Now, Logger: logger}, format)
	require.NoError(m.t, err)
}

// format returns the disk format for the next start. Most starts allow a seal file.
func (m *Machine) format() diskdir.Format {
	if m.epoch%5 == 0 {
		return diskdir.FormatSealsInMetadata
	}
	return diskdir.FormatSealFile
}

// Stop shuts the machine down and ignores errors, because the disk may have failed.
func (m *Machine) Stop() {
	if m.vol != nil {
		m.vol.Close()
	}
	if m.group != nil {
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second) // Close may wait for free space
		_ = m.group.Close(ctx)
		cancel()
	}
	if m.disk != nil {
		_ = m.disk.Close()
	}
	m.vol, m.group, m.disk = nil, nil, nil
}

// Volume returns the machine's file system.
func (m *Machine) Volume() *cachefs.FS { return m.vol }

// Crash simulates a crash of the in-memory disk, runs `remora check` on the image and restarts from
// it.
func (m *Machine) Crash(cut faultfs.Cut) {
	after := m.Wreck(cut)
	m.Stop()
	require.NoError(m.t, checktest.Intact(after, m.root, m.key))
	m.fs = after
	m.Start(false)
}

// Move restarts the machine from another copy of the node's directory, such as a real disk after a
// power cut. Stop must be called first.
func (m *Machine) Move(fs disk.FS, root string) {
	m.fs, m.root = fs, root
	m.Start(false)
}
