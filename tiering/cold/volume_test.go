package cold_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/faultfs"
	"github.com/remora-storage/remora/internal/replication"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/cold"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/restore"
	"github.com/remora-storage/remora/tiering/snapshot"
	"github.com/remora-storage/remora/tiering/upload"
)

const block = record.BlockSize

// files is the expected contents of a volume. A change replaces a file's slice, so copies of the
// map are unaffected.
type files map[meta.Ino][]byte

// volume is the owner's replica, its file system, and the expected contents.
type volume struct {
	*world
	id      pack.Volume
	key     []byte
	fs      *faultfs.FS
	path    string // path of the disk directory
	replica diskdir.ID
	epoch   record.Epoch
	limit   atomic.Int64
	after   atomic.Int64 // age limit in nanoseconds
	peerHas atomic.Int64 // bytes used on another replica's 1 TiB disk
	runs    bool         // whether the tier's background loop runs
	packs   int          // blocks per pack
	inline  int64        // see upload.Config.InlineBytes
	queued  bool         // whether a queue owns the frozen states that survive a crash
	files   files
	// members returns the member list that a replica sees. If it is nil, so is Config.Members.
	members func(replica string) []string

	mu  sync.Mutex
	log map[record.Index]store.Entry // records for the follower; nil without a follower

	sealing *seal.Keys
	disk    *replication.Disk
	group   *replication.Group
	tier    *cold.Tier
	vol     *cachefs.FS
}

func (w *world) newVolume(id pack.Volume, sealed bool) *volume {
	v := &volume{world: w, id: id, fs: w.newDisk(), path: "disks/disk-0", files: files{}}
	v.members = func(string) []string { return []string{"owner", "follower"} }
	if sealed {
		v.key = w.bytes(seal.KeySize)
	}
	w.t.Cleanup(v.stop)
	return v
}

func (v *volume) catalogue(keys *seal.Keys) *catalogue.Client {
	return &catalogue.Client{Bucket: v.bucket, Volume: v.id, Keys: keys, Now: v.now}
}

func (v *volume) client() *catalogue.Client { return v.catalogue(v.keys(v.key)) }

func (v *volume) openTier(id string, r cold.Replica, fs *faultfs.FS, keys *seal.Keys) *cold.Tier {
	var members func(context.Context) ([]string, error)
	if v.members != nil {
		members = func(context.Context) ([]string, error) { return v.members(id), nil }
	}
	t, err := cold.Open(cold.Config{Replica: r, ID: id, Catalogue: v.catalogue(keys), FS: fs,
		Dir: r.Store().Dir(), Limit: v.limit.Load, Logger: quiet,
		After:     func() time.Duration { return time.Duration(v.after.Load()) },
		PeersRoom: func() int64 { return 1<<40 - v.peerHas.Load() },
		PeersHot:  func(ctx context.Context) []store.Want { hot, _ := v.tier.Hot(ctx); return hot },
		Members:   members,
		Upload:    func(ctx context.Context) (bool, error) { _, err := v.upload(ctx, true, false); return true, err },
		Observe:   func(ctx context.Context, _ string, work func(context.Context) error) error { return work(ctx) }})
	require.NoError(v.t, err)
	t.SetTimeout(time.Minute)
	return t
}

// stepped is a tier without a background loop.
type stepped struct{ *cold.Tier }

func (stepped) Run(context.Context) {}

func (v *volume) start() *volume {
	t, format := v.t, v.replica == 0
	dir, err := diskdir.Open(v.fs, v.path, "tenant", 1<<20, rand.Reader)
	require.NoError(t, err)
	if format {
		v.replica = 1
		made, err := dir.CreateReplica(diskdir.ReplicaInfo{Replica: 1, Group: 9, VolumeUID: "uid", Volume: "v"})
		require.NoError(t, err)
		require.NoError(t, made.Close())
	}
	replica, err := dir.OpenReplica(v.replica)
	require.NoError(t, err)
	v.disk, err = replication.OpenDisk(replication.Config{FS: v.fs, Rand: rand.Reader, Logger: quiet,
		MemTableBytes: 64 << 10, PlaceBytes: 4 * block}, dir)
	require.NoError(t, err)
	v.sealing = v.keys(v.key)
	v.group, err = v.disk.OpenGroup(
		replication.GroupConfig{Replica: replica, Keys: v.sealing, Logger: quiet, Committed: v.committed})
	require.NoError(t, err)
	v.own(format)
	for _, f := range v.group.Store().Freezer.Frozen() {
		if !v.queued {
			f.Drop()
		}
	}
	if v.tier = v.openTier("owner", v.group, v.fs, v.sealing); v.runs {
		v.group.AttachTier(v.tier)
	} else {
		v.group.AttachTier(stepped{v.tier})
	}
	return v
}

func (v *volume) own(format bool) {
	_, err := v.group.Recover(v.t.Context())
	require.NoError(v.t, err)
	v.epoch++
	name, salt := record.Name{Epoch: v.epoch, Incarnation: record.Incarnation(v.epoch)}, v.bytes(8+seal.SaltSize)
	meta.PutEpoch(salt, v.epoch)
	require.NoError(v.t, v.group.BeginEpoch(v.t.Context(), &record.Record{
		Kind: record.Owner, Name: name,
		Muts: []record.Mutation{{Key: meta.SaltKey(uint32(v.epoch)), Value: salt}}}))
	v.vol, err = cachefs.Open(v.t.Context(), cachefs.Config{Log: v.group, State: v.group.Store(), Source: v.group,
		Keys: v.sealing, Epoch: name.Epoch, Incarnation: name.Incarnation, Session: 1, NewSession: true,
		Size: 1 << 40, Now: time.Now, Logger: quiet}, format)
	require.NoError(v.t, err)
}

func (v *volume) committed(i record.Index, _ uint64, r *record.Record) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if _, known := v.log[i]; known || v.log == nil {
		return
	}
	if r != nil {
		r = &record.Record{Header: r.Header, Muts: slices.Clone(r.Muts), Ops: slices.Clone(r.Ops)}
		for k := range r.Ops {
			r.Ops[k].Data = bytes.Clone(r.Ops[k].Data)
		}
	}
	v.log[i] = store.Entry{Index: i, Record: r}
}

func (v *volume) stop() {
	if v.vol != nil {
		v.vol.Close()
		_, _, v.vol = v.group.Close(context.Background()), v.disk.Close(), nil
	}
}

func (v *volume) sync(ctx context.Context) error { return v.vol.Sync(ctx, &cachefs.Caller{}) }

// settle waits until the store has applied all writes.
func (v *volume) settle() {
	require.NoError(v.t, v.sync(v.t.Context()))
	require.NoError(v.t, v.group.Still(v.t.Context(), func(*store.Store) error { return nil }))
}

func (v *volume) upload(ctx context.Context, automatic, full bool) (pack.Number, error) {
	s, err := snapshot.Create(ctx, upload.Config{Bucket: v.bucket, Volume: v.id, Name: "tenant/" + string(v.id),
		Keys: v.sealing, FS: v.fs, Dir: "disks", Rand: rand.Reader, Now: v.now, Logger: quiet, Names: 4,
		PackBlocks: v.packs, Automatic: automatic, Full: full, InlineBytes: v.inline, MayPage: func() bool { return true }}, v.group, v.sync)
	return s.Number, err
}

func (v *volume) snapshot() pack.Number {
	n, err := v.upload(v.t.Context(), false, false)
	require.NoError(v.t, err)
	return n
}

func (v *volume) round() cold.Result {
	res, err := v.tier.Round(v.t.Context())
	require.NoError(v.t, err)
	return res
}

func (v *volume) create(size int) meta.Ino {
	a, err := v.vol.Create(&cachefs.Caller{}, meta.Root, fmt.Sprint(len(v.files)), cachefs.Node{Mode: 0o100644})
	require.NoError(v.t, err)
	v.files[a.Ino] = nil
	require.NoError(v.t, v.write(a.Ino, 0, v.bytes(size)))
	return a.Ino
}

func (v *volume) write(ino meta.Ino, at int, data []byte) error {
	done := 0
	for part := range slices.Chunk(data, record.ChunkSize) {
		if _, err := v.vol.Write(&cachefs.Caller{}, ino, uint64(at+done), bytes.Clone(part), false); err != nil {
			return err
		}
		done += len(part)
	}
	v.resize(ino, max(len(v.files[ino]), at+len(data)))
	copy(v.files[ino][at:], data)
	return nil
}

func (v *volume) resize(ino meta.Ino, size int) {
	b := make([]byte, size)
	copy(b, v.files[ino])
	v.files[ino] = b
}

// read reads a range of a file and fails the test if the data is wrong.
func (v *volume) read(ino meta.Ino, at, n int) error {
	want, got := v.files[ino], make([]byte, n)
	want = want[min(at, len(want)):min(at+n, len(want))]
	n, err := v.vol.Read(&cachefs.Caller{}, ino, uint64(at), got)
	if err == nil && !bytes.Equal(want, got[:n]) {
		v.t.Errorf("inode %d returned wrong data for a read at offset %d", ino, at)
	}
	return err
}

func (v *volume) inodes() []meta.Ino { return slices.Sorted(maps.Keys(v.files)) }

func (v *volume) readAll() {
	for _, ino := range v.inodes() {
		for at, size := 0, len(v.files[ino]); at <= size; at += 32 * block {
			require.NoError(v.t, v.read(ino, at, min(32*block, size+1-at)))
		}
	}
}

// restoreFrom creates the replica of a new volume, as `remora restore` does.
func (v *volume) restoreFrom(ctx context.Context, of *volume, n pack.Number, lazy bool) error {
	if dir, err := diskdir.Open(v.fs, "disks/disk-0", "tenant", 1<<20, rand.Reader); err == nil {
		require.NoError(v.t, dir.Close()) // the directory was pre-created to get a small journal
	}
	s, err := restore.Find(ctx, of.client(), n)
	if err != nil {
		return err
	}
	p := snapshot.Place{FS: v.fs, Disks: "disks", Tenant: "tenant", Volume: "v", UID: "uid", Group: 9,
		Keys: v.keys(v.key), Rand: rand.Reader, Logger: quiet}
	if lazy {
		p.Origin = &pack.Origin{Volume: of.id, Number: n, Key: of.key, Tenant: "tenant", Pin: "clone"}
		if err := of.client().PinForever(ctx, n, "clone", "clone"); err != nil {
			return err
		}
	}
	name, id, err := snapshot.CreateReplica(ctx, s, p)
	v.path, v.replica, v.epoch = "disks/"+name, id, s.Position.Epoch
	return err
}
