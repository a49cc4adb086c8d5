package replication_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	mrand "math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/internal/faultfs"
	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/internal/replication"
	"github.com/remora-storage/remora/internal/replication/members"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/cold"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/restore"
	"github.com/remora-storage/remora/tiering/snapshot"
	"github.com/remora-storage/remora/tiering/upload"
	progress "github.com/remora-storage/remora/volume/report"
)

const restoredMiB = 24

// restoredTrio is a volume with one file that was lazily restored on one node, with real tiers.
type restoredTrio struct {
	*trio
	meter     *meteredBucket
	source    *catalogue.Client
	ino       meta.Ino
	want      []byte
	downloads atomic.Bool // the leader may download in the background
	firstID   uint64      // the restore chooses it at random
}

func newRestoredTrio(t *testing.T) *restoredTrio { return restoreIn(newTrio(t)) }

func restoreIn(empty *trio) *restoredTrio {
	t := empty.t
	c := &restoredTrio{trio: empty, meter: &meteredBucket{Endpoint: faulty.New()}, want: make([]byte, restoredMiB<<20)}
	sourceKey := c.uploadSource()
	s, err := restore.Find(t.Context(), c.source, 1)
	require.NoError(t, err)
	require.NoError(t, c.source.PinForever(t.Context(), 1, "copy", "copy"))

	n := &node{trio: c.trio, fs: faultfs.New(mrand.New(mrand.NewPCG(1, 1)))}
	dir, err := diskdir.Open(n.fs, "disk-0", "tenant", 4<<20, rand.Reader)
	require.NoError(t, err)
	place := snapshot.Place{FS: n.fs, Tenant: "tenant", Volume: "v", UID: "uid", Group: 9, Logger: slog.New(slog.DiscardHandler),
		Rand: rand.Reader, Origin: &pack.Origin{Volume: "source", Number: 1, Key: sourceKey, Tenant: "tenant",
			Pin: "copy", Epoch: s.Position.Epoch, Seq: s.Position.Seq}}
	place.Keys, err = seal.New(c.key, "tenant")
	require.NoError(t, err)
	id, err := snapshot.CreateReplicaIn(t.Context(), s, dir, place, "")
	require.NoError(t, errors.Join(err, dir.Close()))

	n.id, c.epoch, c.copies, c.opened = uint64(id), s.Position.Epoch, 1, c.attach
	c.nodes[n.id], c.object = n, []members.Member{{ID: n.id, Role: members.Voter}}
	n.start([]uint64{n.id})
	n.own(false)
	c.firstID = n.id
	return c
}

// uploadSource stores snapshot 1 of another volume, and returns that volume's key.
func (c *restoredTrio) uploadSource() []byte {
	t, from := c.t, newTrio(c.t, 1)
	n, b := from.nodes[1], bucket.New(c.meter, bucket.Config{})
	n.own(true)
	n.file("file", 0)
	a, err := n.fs1.Lookup(meta.Root, "file")
	require.NoError(t, err)
	c.ino = a.Ino
	for at := 0; at < len(c.want); at += record.ChunkSize {
		c.write(n, at, record.ChunkSize)
	}
	_, err = snapshot.Create(t.Context(), upload.Config{Bucket: b, Volume: "source", Name: "tenant/source", Keys: n.keys,
		FS: n.fs, Dir: "disk-0", Rand: rand.Reader, Now: time.Now, Logger: slog.New(slog.DiscardHandler), PackBlocks: 1024},
		n.group, func(context.Context) error { return nil })
	require.NoError(t, err)
	n.stop()
	keys, err := seal.New(from.key, "tenant")
	require.NoError(t, err)
	c.source = &catalogue.Client{Bucket: b, Volume: "source", Keys: keys}
	return from.key
}

func (c *restoredTrio) attach(n *node, g *replication.Group) {
	b := bucket.New(c.meter, bucket.Config{Patience: 50 * time.Millisecond})
	t, err := cold.Open(cold.Config{Replica: g, ID: fmt.Sprint(n.id), Name: "copy", FS: n.fs,
		Dir: n.dir.ReplicaPath(diskdir.ID(n.id)), Catalogue: &catalogue.Client{Bucket: b, Volume: "copy", Keys: n.keys},
		Limit: func() int64 { return 0 }, PeersRoom: g.PeersRoom, PeersHot: g.PeersHot, Timeout: 5 * time.Second,
		MayDownload: func() bool { return c.downloads.Load() && g.MayDownload() },
		Logger:      slog.New(slog.NewTextHandler(testWriter{c.t, n.id, &n.logs}, nil)),
		Observe:     func(ctx context.Context, _ string, work func(context.Context) error) error { return work(ctx) }})
	require.NoError(c.t, err)
	g.AttachTier(t)
}

func (c *restoredTrio) first() *node { return c.nodes[c.firstID] }

// write overwrites a range with random data, and syncs it.
func (c *restoredTrio) write(owner *node, at, size int) {
	_, _ = rand.Read(c.want[at : at+size])
	_, err := owner.fs1.Write(&cachefs.Caller{}, c.ino, uint64(at), slices.Clone(c.want[at:at+size]), false)
	require.NoError(c.t, errors.Join(err, owner.fs1.Sync(c.t.Context(), &cachefs.Caller{})))
}

// read checks the first mib MiB of the file.
func (c *restoredTrio) read(owner *node, mib int) {
	for at := 0; at < mib<<20; at += record.ChunkSize {
		c.readChunk(owner, at)
	}
}

func (c *restoredTrio) readChunk(owner *node, at int) {
	got := make([]byte, record.ChunkSize)
	_, err := owner.fs1.Read(&cachefs.Caller{}, c.ino, uint64(at), got)
	require.NoError(c.t, err)
	require.True(c.t, bytes.Equal(c.want[at:at+len(got)], got), "wrong data at offset %d", at)
}

// addLearners adds nodes 2 and 3 to the Volume object, and starts them.
func (c *restoredTrio) addLearners() {
	c.mu.Lock()
	c.copies = 3
	c.object = append(c.object, members.Member{ID: 2, Role: members.Learner}, members.Member{ID: 3, Role: members.Learner})
	c.mu.Unlock()
	c.add(2, nil)
	c.add(3, nil)
}

func (c *restoredTrio) grow() {
	c.addLearners()
	c.voters(c.first(), 2, 3, c.firstID)
}

// requireSourceKept drops the first replica's pin, as after its loss, and tries to delete the source.
func (c *restoredTrio) requireSourceKept() {
	require.NoError(c.t, c.source.Unpin(c.t.Context(), 1, "copy"))
	require.ErrorIs(c.t, c.source.Delete(c.t.Context(), 1, false), catalogue.ErrPinned)
}

func (c *restoredTrio) awaitIndependence() {
	for _, n := range c.nodes {
		require.Eventually(c.t, n.tier().Independent, time.Minute, 10*time.Millisecond, "node %d", n.id)
	}
}

func TestARestoreSurvivesTheLossOfItsFirstNode(t *testing.T) {
	// With a slow clock, a busy machine causes no elections. A new leader would repeat the downloads in flight.
	c := restoreIn(newSlowTrio(t, 100*time.Millisecond))
	first := c.first()
	c.write(first, 5<<20+record.BlockSize, record.BlockSize) // the learners get these two from the leader
	c.write(first, 7<<20+100, 100)
	c.grow()
	c.write(first, 9<<20, 3*record.BlockSize) // and this one from the log
	// Reading backward starts no read-ahead, which would make the amounts below depend on timing.
	for at := 3 << 20; at >= 0; at -= record.ChunkSize {
		c.readChunk(first, at)
	}
	for _, n := range c.nodes {
		require.Greater(t, n.group.FillStatus().AbsentBytes, int64(restoredMiB<<20/2), "node %d votes without the content", n.id)
	}
	require.Eventually(t, func() bool { return c.nodes[3].group.FillStatus().ResidentBytes > 4<<20 }, time.Minute, 10*time.Millisecond)

	c.lose(first.id)
	c.requireSourceKept()
	c.nodes[2].crash()
	c.nodes[2].start(nil)
	c.nodes[2].own(false)
	// Node 3 may have won the election. Until it hands over, it would download what the owner has just read.
	c.nodes[2].await("the owner's leadership", func() bool { return c.nodes[2].group.Status().Group.Leads })
	c.read(c.nodes[2], 10)
	c.downloads.Store(true)
	c.awaitIndependence()
	require.Less(t, c.meter.downloaded.Load(), int64(restoredMiB<<20*12/10))
	require.NoError(t, c.source.Delete(t.Context(), 1, false), "all pins are released")
	c.nodes[3].own(false)
	c.read(c.nodes[3], restoredMiB)
}

// TestAChangedBlockIsNotReadFromTheOrigin keeps the learners from fetching any content from the leader.
func TestAChangedBlockIsNotReadFromTheOrigin(t *testing.T) {
	c := newRestoredTrio(t)
	c.write(c.first(), record.BlockSize, record.BlockSize)
	c.intercept = func(_ context.Context, _ uint64, request []byte) error {
		if asksForContent(request) {
			return errors.New("injected failure")
		}
		return nil
	}
	c.addLearners()
	learner := c.nodes[2]
	require.Eventually(t, learner.tier().Restoring, time.Minute, 10*time.Millisecond)
	ctx, release, err := learner.group.Hold(t.Context())
	require.NoError(t, err)
	defer release()
	_, err = learner.tier().Fetch(ctx, c.ino, 0, 0, record.ChunkBlocks)
	require.NoError(t, err)
	h, err := learner.group.Store().Evictor.Holding(c.ino, 0)
	require.NoError(t, err)
	require.Equal(t, meta.BitmapOf(1, 1), h.Absent)
	require.Never(t, learner.group.Filled, time.Second, 10*time.Millisecond)
}

// TestALearnerThatCannotPinDoesNotVote uses a bucket that is full.
func TestALearnerThatCannotPinDoesNotVote(t *testing.T) {
	c := newRestoredTrio(t)
	c.meter.Fail(faulty.Faults{Quota: 1})
	c.noContent = 2
	c.addLearners()
	require.Eventually(t, func() bool { return c.nodes[2].logs.has("cannot pin the snapshot") }, time.Minute, 10*time.Millisecond)
	require.False(t, c.nodes[2].group.Filled())
	require.False(t, c.nodes[2].tier().Restoring())
}

// TestACoveredLearnerContinuesAlone loses the only voter before the learners are promoted.
func TestACoveredLearnerContinuesAlone(t *testing.T) {
	c := newRestoredTrio(t)
	c.write(c.first(), record.BlockSize, record.BlockSize)
	c.addLearners()
	learner := c.nodes[2]
	require.Eventually(t, learner.group.Filled, time.Minute, 10*time.Millisecond)
	c.lose(c.firstID)
	c.lose(3)
	require.Eventually(t, func() bool { return learner.group.Status().Group.Leader == 0 }, time.Minute, 10*time.Millisecond)
	learner.crash()
	learner.start(nil)
	require.Eventually(t, func() bool { return !learner.group.Unfilled() }, time.Minute, 10*time.Millisecond)
	learner.stop()
	c.requireSourceKept()

	c.object, c.copies, learner.force = []members.Member{{ID: 2, Role: members.Voter}}, 1, true
	learner.start(nil)
	learner.own(false)
	c.read(learner, restoredMiB)
}

func TestADownloadNamesItsProblem(t *testing.T) {
	c := newRestoredTrio(t)
	c.grow()
	leader := c.first()
	awaitProblem := func(want progress.DownloadProblem) {
		t.Helper()
		require.Eventually(t, func() bool {
			d := leader.tier().Download()
			return d != nil && d.FromBucket && d.Problem == want && d.Error != "" && d.Total == restoredMiB<<20
		}, time.Minute, 10*time.Millisecond, "%+v", leader.tier().Download())
	}
	key := c.source.Volume.Pack(pack.ID{Upload: 1, N: 2})
	lost := c.meter.Object(key)
	require.NoError(t, c.meter.Delete(t.Context(), key))
	c.meter.Fail(faulty.Faults{Passing: 1})
	c.downloads.Store(true)
	awaitProblem(progress.DownloadBucketFailing)
	c.write(leader, 0, record.BlockSize)

	c.meter.Fail(faulty.Faults{})
	awaitProblem(progress.DownloadSourceLost)
	require.Eventually(t, func() bool { // the other packs are downloaded and copied
		d := c.nodes[2].tier().Download()
		return d != nil && !d.FromBucket && d.Remaining <= int64(len(lost))
	}, time.Minute, 10*time.Millisecond)

	_, err := c.meter.Put(t.Context(), key, bucket.Bytes(lost), bucket.Condition{})
	require.NoError(t, err)
	c.awaitIndependence()
	require.Nil(t, leader.tier().Download())
	c.read(leader, restoredMiB)
}
