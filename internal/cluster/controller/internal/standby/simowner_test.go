package standby_test

import (
	"cmp"
	"context"
	crand "crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/ship"
	"github.com/remora-storage/remora/tiering/site"
	"github.com/remora-storage/remora/tiering/upload"
	"github.com/remora-storage/remora/volume"
)

// owner is the sidecar of a site's pod. It implements cachefs.Log without a journal.
type owner struct {
	store   *store.Store
	fs      *cachefs.FS
	file    meta.Ino
	shipper *ship.Shipper
	fence   *site.Fence
	pending []*record.Record
	applied func([]*record.Record)
}

func (o *owner) Append(r *record.Record, _ telemetry.SpanRef) error {
	o.pending = append(o.pending, r)
	return nil
}

func (o *owner) OnApplied(applied func([]*record.Record)) { o.applied = applied }
func (*owner) Admit() error                               { return nil }
func (*owner) Room(int64) error                           { return nil }

func (o *owner) Wait(context.Context, record.Seq) (none telemetry.SpanRef, err error) {
	for _, r := range o.pending {
		err = errors.Join(err, o.apply(r))
	}
	o.applied(o.pending)
	o.shipper.Take(o.pending)
	o.pending = nil
	return none, err
}

func (o *owner) apply(r *record.Record) error {
	return o.store.Apply([]store.Entry{{Index: o.store.Position().Index + 1, Record: r}})
}

// beginEpoch writes an owner's first record. A site that was replaced may have had so many pods that it takes
// the very epoch that its successor does.
func (c *cluster) beginEpoch(o *owner) record.Name {
	c.modify(func(v *v1alpha1.Volume) {
		if !c.calm && c.oneIn(2) {
			volume.AdvanceEpoch(v, max(uint64(c.stored().Site.Epoch), v.Epoch)-v.Epoch)
		}
		volume.AdvanceEpoch(v, 1)
		v.OwnerPod, v.OwnerUID = "db-0", "pod"
	})
	st, salt := &c.object.Status, make([]byte, 8+seal.SaltSize)
	name := record.Name{Epoch: record.Epoch(st.Epoch), Incarnation: record.Incarnation(st.Incarnation)}
	meta.PutEpoch(salt, name.Epoch)
	binary.BigEndian.PutUint64(salt[8:], c.rng.Uint64())
	c.must(o.apply(&record.Record{Kind: record.Owner, Name: name, Muts: []record.Mutation{{Key: meta.SaltKey(st.Incarnation), Value: salt}}}))
	return name
}

// newFence returns a fence whose clock runs at a random rate, and whose process can crash before it
// has recorded that the site was replaced.
func (c *cluster) newFence(o *owner, catalog *catalogue.Client) *site.Fence {
	booted, rate := time.Now(), .85+.3*c.rng.Float64()
	return &site.Fence{
		Lease: c.lease, Logger: quiet,
		Clock:    func() time.Duration { return 1 + time.Duration(rate*float64(time.Since(booted))) },
		Confirm:  func(ctx context.Context) error { return catalog.Confirm(ctx, pack.SiteSettings{Lease: c.lease}) },
		Recorded: func() (bool, error) { return o.fs.Superseded(catalog.Writer.Token) },
		Record: func(ctx context.Context) error {
			if c.link.dies() || !c.calm && c.oneIn(4) {
				return errors.New("no quorum")
			}
			_, err := o.fs.MarkSuperseded(catalog.Writer.Token)
			return errors.Join(err, o.fs.Sync(ctx, &cachefs.Caller{}))
		},
	}
}

// replaceOwner starts another owner, which gets a write before the bucket has responded to it. The
// bucket may also stay unavailable.
func (c *cluster) replaceOwner() {
	c.stopPod()
	c.cutOff = c.cutOff || c.oneIn(4)
	c.startPod()
	c.note(c, fmt.Sprintf("replace the owner (fenced %t, bucket down %t)", c.replica.refused, c.cutOff), nil)
	c.write()
}

func (c *cluster) startPod() {
	r, ctx := c.replica, c.t.Context()
	o, catalog := &owner{store: r.Store}, c.catalog(r.keys)
	name := c.beginEpoch(o)
	o.fence = c.newFence(o, catalog)
	var err error
	o.shipper, err = ship.New(ship.Config{Catalogue: catalog, Store: r.Store.Exporter, Every: time.Second, Now: c.now, Rand: crand.Reader, Logger: quiet,
		Names: 4, BaseSegments: 6, Keep: 5 * time.Minute, Confirm: o.fence.Renew,
		Settle:  func(context.Context) error { return nil },
		Observe: func(ctx context.Context, _ string, work func(context.Context) error) error { return work(ctx) }})
	c.must(err)
	o.fs, err = cachefs.Open(ctx, cachefs.Config{Log: o, State: r.Store, Keys: r.keys, Epoch: name.Epoch, Incarnation: name.Incarnation,
		Size: 1 << 30, Now: c.now, Logger: quiet}, name.Epoch == 1)
	c.must(err)
	file, err := o.fs.Lookup(meta.Root, "file")
	if name.Epoch == 1 {
		file, err = o.fs.Create(&cachefs.Caller{}, meta.Root, "file", cachefs.Node{Mode: syscall.S_IFREG | 0o600})
	}
	c.must(errors.Join(err, o.fs.Sync(ctx, &cachefs.Caller{}), o.fence.Load()))
	o.file, c.owner = file.Ino, o
	c.note(c, "start a pod", nil)
}

// stopPod ends the pod without shipping its last writes.
func (c *cluster) stopPod() {
	if c.owner != nil {
		c.owner.fs.Close()
		c.owner = nil
	}
}

func (c *cluster) write() {
	o, r := c.owner, c.replica
	if err := o.fence.Err(); err != nil {
		r.refused = r.refused || errors.Is(err, catalogue.ErrOtherSite)
		return
	}
	c.require(!r.refused, staysClosed, "%s acknowledges a write", c.name)
	time.Sleep(time.Millisecond)
	slot, number := c.rng.IntN(slots), uint32(len(c.versions))
	_, err := o.fs.Write(&cachefs.Caller{}, o.file, offsetOf(slot), binary.BigEndian.AppendUint32(nil, number), false)
	c.must(errors.Join(err, o.fs.Sync(c.t.Context(), &cachefs.Caller{})))
	next := version{content: c.versions[r.head].content, parent: r.head, time: time.Now()}
	next.content[slot], r.head = number, number
	c.versions = append(c.versions, next)
	c.note(c, "write", nil)
	c.require(c.lease == 0 || r == c.line, oneWriter, "%s has acknowledged write %d", c.name, number)
}

// runOwner renews the lease, writes and ships. Amid faults, it skips some of that.
func (c *cluster) runOwner() {
	o, needsBase := c.owner, false
	flush := func(ctx context.Context) (err error) {
		if err = errors.Join(o.shipper.Cut(ctx, true), o.shipper.Send(ctx)); err == nil {
			needsBase, err = o.shipper.Rebase(ctx)
		}
		return err
	}
	crashed := (c.calm || c.oneIn(3) || errors.Is(o.fence.Err(), site.ErrLeaseExpired)) && c.process("renew", interleaved, o.fence.Renew)
	for range 1 + c.rng.IntN(3) {
		c.write()
	}
	if !crashed && (c.calm || c.oneIn(2)) {
		crashed = c.process("ship", interleaved, flush)
	}
	if !crashed && needsBase {
		crashed = c.process("base snapshot", atomically, func(ctx context.Context) error {
			_, err := c.upload(ctx, true)
			return cmp.Or(err, flush(ctx))
		})
	}
	if until := o.shipper.Status().Until; !until.IsZero() {
		c.replica.shipped = until.Add(time.Since(c.now()))
		c.checkShipped(c.replica)
	}
	if crashed {
		c.stopPod()
	} else if !c.calm && !c.object.Status.Standby.Inactive() && (c.replica.refused || c.oneIn(10)) {
		c.replaceOwner()
	}
}

// checkShipped compares what a replaced site has reported with the state that its successor has.
func (c *cluster) checkShipped(r *replica) {
	for n := r.head; r.continued != nil && n > *r.continued; n = c.versions[n].parent {
		c.require(c.versions[n].time.After(r.shipped), truthfulLog, "write %d is reported as shipped", n)
	}
}

func (c *cluster) upload(ctx context.Context, automatic bool) (pack.Snapshot, error) {
	r := c.replica
	return upload.Run(ctx, upload.Config{Bucket: c.bucket, Volume: volumeID, Keys: r.keys, Writer: c.catalog(nil).Writer, Automatic: automatic,
		Store: r.Store.Exporter, FS: c.disk, Dir: r.Dir(), Rand: crand.Reader, Now: c.now, Logger: quiet, Names: 2})
}
