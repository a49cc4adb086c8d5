package standby_test

import (
	"context"
	crand "crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/faultfs"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/tiering/site"
	"github.com/remora-storage/remora/tiering/snapshot"
	"github.com/remora-storage/remora/volume"
)

var quiet = slog.New(slog.DiscardHandler)

// The volume has one file with a few blocks in each of several chunks. Each write stores its number in one block.
const slots = 12

func offsetOf(slot int) uint64 { return uint64(slot/3*record.ChunkSize + slot%3*record.BlockSize) }

// version is the state of the volume after one write.
type version struct {
	content [slots]uint32
	parent  uint32
	time    time.Time
}

// replica is the volume at one site, from a promotion to a demotion.
type replica struct {
	*store.Store
	dir   *diskdir.Dir
	super *diskdir.Replica
	keys  *seal.Keys
	head  uint32 // its newest version

	refused   bool      // an owner has failed a write, because the site was replaced
	shipped   time.Time // the end of the log that an owner has reported, without the site's clock skew
	continued *uint32   // the version from which the next site continues, unless a user chose a time
}

func (c *cluster) place() (snapshot.Place, *diskdir.Dir) {
	name := fmt.Sprint("/disk-", c.object.Status.Standby.Demotions)
	dir, err := diskdir.Open(c.disk, name, "shop", snapshot.SegmentBytes, crand.Reader)
	group, errGroup := diskdir.ParseID(c.object.Status.Group)
	c.must(errors.Join(err, errGroup))
	return snapshot.Place{FS: c.disk, Disks: name, Tenant: "shop", Volume: c.object.Name, UID: volumeID, Group: group, Keys: c.keys(),
		Rand: crand.Reader, Logger: quiet}, dir
}

// createVolume gives the first site an empty volume.
func (c *cluster) createVolume() {
	st := &c.object.Status
	st.ID, st.KeyID, st.Standby, st.Format = volumeID, c.keys().ID(), v1alpha1.StandbyStatus{}, v1alpha1.FormatStandby
	p, dir := c.place()
	super, err := dir.CreateReplica(diskdir.ReplicaInfo{Replica: 1, Group: p.Group, VolumeUID: volumeID})
	c.must(errors.Join(err, super.Close(), dir.Close()))
	c.join(1)
	c.modify(func(v *v1alpha1.Volume) { v.Phase = v1alpha1.VolumeReady; volume.Grow(v, nil) })
	c.line = c.replica
	c.process("register", atomically, func(ctx context.Context) error {
		return c.inventory("", "").Register(ctx, inventory.Volume{Name: "data", ID: volumeID, KeyID: c.keys().ID()}, "")
	})
}

// join opens a first replica, and adds it to the Volume.
func (c *cluster) join(id diskdir.ID) {
	p, dir := c.place()
	super, err := dir.OpenReplica(id)
	c.must(err)
	s, err := store.Open(store.Config{FS: c.disk, Dir: super.Path(), Checkpoint: super.Checkpoint(), Keys: p.Keys, Rand: crand.Reader,
		Logger: quiet, MinFiledBlocks: 2})
	c.must(err)
	c.replica = &replica{Store: s, dir: dir, super: super, keys: p.Keys}
	if c.checkpoint(); c.oneIn(2) {
		c.must(s.SealMover.CreateSealFile())
	}
	c.modify(func(v *v1alpha1.Volume) {
		volume.Join(v, v1alpha1.Member{Replica: id.String(), Node: "n1", Disk: p.Disks})
	})
}

func (c *cluster) checkpoint() {
	at, err := c.replica.Checkpoint()
	c.must(errors.Join(err, c.replica.super.SaveCheckpoint(at, 0), c.replica.Reclaimer.Reclaim(at.Index, false)))
}

// closeReplica closes the replica, often without a checkpoint.
func (c *cluster) closeReplica() {
	if r := c.replica; r != nil {
		if c.stopPod(); c.oneIn(2) {
			c.checkpoint()
		}
		c.disk, c.replica = c.disk.Image(c.rng, faultfs.Killed, nil), nil
		c.must(errors.Join(r.Close(), r.super.Close(), r.dir.Close()))
	}
}

// runNode does what a node does in the site's role.
func (c *cluster) runNode() {
	s := &c.object.Status.Standby
	switch final := c.snapshots[s.FinalSnapshot]; {
	case !s.Inactive() && c.owner == nil:
		c.startPod()
	case s.Role == v1alpha1.SiteDemoting && final != nil && final.Status.Phase == "":
		c.process("final snapshot", atomically, func(ctx context.Context) error {
			stored, err := c.upload(ctx, false)
			if err == nil {
				final.Status.Phase, final.Status.Volumes = v1alpha1.SnapshotStored, []v1alpha1.SnapshotVolume{{ID: volumeID, Number: uint64(stored.Number)}}
			} else if c.oneIn(3) {
				final.Status.Phase = v1alpha1.SnapshotFailed
			}
			return err
		})
	case c.replica == nil && (s.Keeper.Promote || s.Keeper.SeedReplica != "" || s.Keeper.Warm):
		c.runKeeper(s.Keeper)
	}
}

// runKeeper takes one step for a standby. Its node may crash or lose power after any change of its disk.
func (c *cluster) runKeeper(task v1alpha1.StandbyTask) {
	p, dir := c.place()
	var image atomic.Pointer[faultfs.FS]
	if !c.calm && c.oneIn(4) {
		var left atomic.Int64
		left.Store(1 + c.rng.Int64N(200))
		cut, rng := []faultfs.Cut{faultfs.Killed, faultfs.LoseAll, faultfs.SomeBlocks}[c.rng.IntN(3)], rand.New(rand.NewPCG(c.rng.Uint64(), 2))
		c.disk.Watch(&faultfs.Hooks{After: func(*faultfs.Op) {
			if left.Add(-1) == 0 {
				image.Store(c.disk.Image(rng, cut, nil))
			}
		}})
	}
	var id diskdir.ID
	c.process("keeper", atomically, func(ctx context.Context) (err error) {
		if seed, err := diskdir.ParseID(task.SeedReplica); err == nil && c.seededFor != task.SeedReplica {
			c.seededFor = task.SeedReplica
			c.must(p.Seed(ctx, task.SeedDisk, seed))
			c.counts["seed from a former replica"]++
		}
		if !task.Promote {
			return p.Follow(ctx, c.catalog(c.keys()), task.Warm)
		}
		start, err := site.Start(ctx, c.catalog(c.keys()))
		if err == nil {
			id, err = snapshot.CreateReplicaIn(ctx, start, dir, p, "")
		}
		if err != nil {
			c.modify(func(v *v1alpha1.Volume) { v.Standby.Report.Error = err.Error() })
		}
		return err
	})
	c.disk.Watch(nil)
	c.must(dir.Close())
	if image.Load() != nil {
		c.disk = image.Load()
		c.note(c, "crash of a keeper's node", nil)
	} else if id != 0 {
		c.join(id)
		c.checkPromotion()
	}
}

// read returns the content of the site's replica.
func (c *cluster) read() (content [slots]uint32) {
	fs := cachefs.ReadOnly(c.replica.Store.Exporter, c.replica.keys)
	file, err := fs.Lookup(meta.Root, "file")
	for slot := 0; slot < slots && err == nil; slot++ {
		var number [4]byte
		_, err = fs.Read(&cachefs.Caller{}, file.Ino, offsetOf(slot), number[:])
		content[slot] = binary.BigEndian.Uint32(number[:])
	}
	c.require(err == nil, oneHistory, "%s cannot read the volume: %v", c.name, err)
	return content
}

// checkPromotion compares a site's first replica with the history of the previous site.
func (c *cluster) checkPromotion() {
	content, request := c.read(), c.object.Status.Standby.Accepted
	head := slices.Max(content[:])
	c.require(c.versions[head].content == content, oneHistory, "%s has %v, not %v", c.name, content, c.versions[head].content)
	n, forced := c.line.head, strings.HasPrefix(request, string(volume.ForcePromote))
	for ; n > head; n = c.versions[n].parent {
		c.require(forced, lossless, "%s lacks write %d", c.name, n)
		c.require(!c.versions[n].time.Add(c.maxSkew).Before(c.reported[request]), truthfulLag, "%s lacks write %d of %v, but has reported %v",
			c.name, n, c.versions[n].time, c.reported[request])
	}
	c.require(n == head, oneHistory, "%s continues from write %d, which was abandoned", c.name, head)
	c.note(c, fmt.Sprintf("promotion (forced %t, with loss %t)", forced, head != c.line.head), nil)
	if !c.timeChosen {
		c.line.continued = &head
		c.checkShipped(c.line)
	}
	c.replica.head, c.line = head, c.replica
}
