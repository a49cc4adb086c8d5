package simulation

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"k8s.io/apimachinery/pkg/types"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	logrecord "github.com/remora-storage/remora/cachefs/record"
	cachestore "github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/snapshotapi"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/upload"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/pvc"
)

// frozenState is a snapshot in a replica's upload queue.
type frozenState struct {
	state
	name, schedule string // empty for an automatic snapshot
	bucket         volume.BucketRef
	size           int64
	time, uploadAt time.Time
	stored, failed bool
	err            error // of the last attempt
}

// runSidecar does the background work of the process that serves the node's replica of a volume.
func (n *node) runSidecar(r *record) {
	o := r.object
	for _, m := range o.Status.Members {
		if m.Node != n.name || o.Status.KeyID == "" {
			continue
		}
		if err := n.loadKey(r, false); err != nil {
			n.warn(o, "KeyUnavailable", err)
		} else if p := n.w.running(o, m); p != nil && o.Status.Phase == v1alpha1.VolumeReady {
			n.uploadNext(r, p)
			n.followBucket(r, p)
			n.confirmSite(r, p)
		}
	}
}

// ownReplica returns the running replica of a volume on the node. o may be nil.
func (n *node) ownReplica(o *v1alpha1.VolumeObject) (*replica, error) {
	if o != nil && o.Status.Phase == v1alpha1.VolumeReady {
		for _, m := range o.Status.Members {
			if p := n.w.running(o, m); m.Node == n.name && p != nil {
				return p, nil
			}
		}
	}
	return nil, fmt.Errorf("no process on %s serves the volume", n.name)
}

// freezable returns the node's replica of a volume if it has all acknowledged writes. o may be nil.
func (n *node) freezable(o *v1alpha1.VolumeObject) (*replica, error) {
	p, err := n.ownReplica(o)
	if err == nil && (!n.w.hasQuorum(o) || !p.filled || p.state != n.w.groupOf(o).state) {
		err = errors.New("the replica is not in sync")
	}
	return p, err
}

// serve responds to a snapshot request of the controller.
func (n *node) serve(namespace string, req snapshotapi.Request) (snapshotapi.Reply, error) {
	o := find[*v1alpha1.VolumeObject](n.w.api.objects, namespace, req.Volume)
	p, err := n.ownReplica(o)
	if err != nil {
		return snapshotapi.Reply{}, err
	}
	i := slices.IndexFunc(p.frozen, func(f *frozenState) bool { return f.name == req.Name })
	switch {
	case req.Op == snapshotapi.Hold, req.Op == snapshotapi.Release:
		return n.hold(o, req), nil
	case req.Op == snapshotapi.Create && i >= 0 && !p.frozen[i].stored && !p.frozen[i].failed:
		return refusal(http.StatusConflict, errors.New("the name is taken")), nil
	case req.Op == snapshotapi.Create:
		return n.freeze(o, req), nil
	case i < 0, req.Op == snapshotapi.Cancel && p.frozen[i].stored:
		return refusal(http.StatusNotFound, snapshotapi.ErrNotFound), nil
	case req.Op == snapshotapi.Cancel:
		p.frozen = slices.Delete(p.frozen, i, i+1)
		return snapshotapi.NewReply(http.StatusOK, snapshotapi.Result{}), nil
	}
	r := n.record(o.ID())
	r.object = o
	n.uploadNext(r, p)
	return snapshotapi.NewReply(http.StatusOK, p.frozen[i].result()), nil
}

func refusal(code int, err error) snapshotapi.Reply {
	return snapshotapi.NewReply(code, snapshotapi.Result{Error: err.Error()})
}

func (f *frozenState) result() snapshotapi.Result {
	result := snapshotapi.Result{Phase: string(pack.Uploading), Time: f.time}
	if f.stored {
		result.Phase = string(pack.Stored)
	} else if f.failed {
		result.Phase = "failed"
	}
	if f.err != nil {
		result.Error = f.err.Error()
	}
	return result
}

func (n *node) freeze(o *v1alpha1.VolumeObject, req snapshotapi.Request) snapshotapi.Reply {
	p, err := n.freezable(o)
	if g := n.w.groupOf(o); req.Hold != "" && (!n.w.isHeld(o) || g.hold.id != req.Hold) {
		err = errors.New("the hold has ended")
	} else if g.reverting != "" {
		err = cachefs.ErrReverting
	} else if req.Hold != "" {
		g.hold = writeHold{}
	}
	if err != nil {
		return refusal(http.StatusInternalServerError, err)
	} else if strings.HasPrefix(req.Name, pvc.GroupContentPrefix) {
		defer n.w.writeDuringGroup()
	}
	f := &frozenState{state: p.state, name: req.Name, schedule: req.Schedule, bucket: volume.BucketRef(o.Spec.Class),
		size: o.Spec.Size, time: n.now().UTC(), uploadAt: n.w.sometime()}
	if o.Status.Cold.Bound() {
		f.bucket = volume.ColdBucket(o.Status.Cold)
	} else if m := n.mounts[types.UID(o.Status.OwnerUID)]; m != nil && !o.KeeperOwned() {
		f.bucket = volume.BucketRef(m.class)
	}
	n.w.log("%s freezes version %d of %s as %s", n.name, f.version, o.Name, f.name)
	p.frozen = append(slices.DeleteFunc(p.frozen, func(old *frozenState) bool { return old.name == f.name }), f)
	return snapshotapi.NewReply(http.StatusOK, f.result())
}

// uploadNext makes one attempt to upload the oldest frozen state, if that is due.
func (n *node) uploadNext(r *record, p *replica) {
	i := slices.IndexFunc(p.frozen, func(f *frozenState) bool { return !f.stored && !f.failed })
	if i < 0 || !n.w.isDue(p.frozen[i].uploadAt) {
		return
	}
	f := p.frozen[i]
	f.err, f.uploadAt = n.upload(r, f), time.Now().Add(5*time.Second)
	f.stored, f.failed = f.err == nil, errors.Is(f.err, upload.ErrOvertaken) || errors.Is(f.err, upload.ErrNotOwner) ||
		errors.Is(f.err, catalogue.ErrOtherSite)
	if f.failed {
		n.w.count("outcome: an upload is overtaken")
	}
}

func (n *node) upload(r *record, f *frozenState) error {
	return n.w.upload(r.object, n.catalog(r, f.bucket), f)
}

// catalog returns the client with which the node's processes reach a volume's catalog.
func (n *node) catalog(r *record, ref volume.BucketRef) *catalogue.Client {
	o := r.object
	return &catalogue.Client{Bucket: n.w.nodeBucket(o.Namespace, ref), Volume: pack.Volume(o.ID()), Keys: sealKeys(r.key, o.Namespace),
		Now: n.now, Writer: catalogue.Writer{SiteID: pack.SiteID{Token: o.Status.Group, Cluster: o.Status.Standby.Site}}}
}

func (w *world) upload(o *v1alpha1.VolumeObject, to *catalogue.Client, f *frozenState) error {
	ctx := w.ctx
	cfg := upload.Config{Bucket: to.Bucket, Volume: to.Volume, Writer: to.Writer,
		Name: o.Namespace + "/" + o.Name, Keys: to.Keys, Class: o.Spec.Class, Size: f.size,
		Automatic: f.name == "", SnapshotName: f.name, Schedule: f.schedule, Time: f.time, Names: 1,
		Store: image{f.state, o.ID(), o.Spec.FS}, FS: vfs.NewMem(), Rand: rand.Reader, Now: to.Now, Logger: slog.New(slog.DiscardHandler)}
	c, err := cfg.Catalogue().Catalogue(ctx)
	if err == nil && c.Newest() != nil {
		if newest, unreadable := cfg.Catalogue().Manifest(ctx, c.Newest().Number); unreadable == nil {
			err = upload.CheckSuccessor(cfg.Store, newest.Position)
		}
	}
	if err == nil || errors.Is(err, catalogue.ErrNoSnapshot) {
		_, err = upload.Run(ctx, cfg)
	}
	return err
}

// image is an upload.Source without files. Its only content is a version, in an extended attribute.
type image struct {
	state
	volume string
	fs     string // empty in mode filesystem
}

func versionKey() []byte { return meta.XattrKey(meta.Root, "user.version") }

func (im image) Position() cachestore.Checkpoint {
	return cachestore.Checkpoint{Index: logrecord.Index(im.version + 1), Acceptance: logrecord.Acceptance{
		Epoch: logrecord.Epoch(im.epoch), Incarnation: logrecord.Incarnation(im.epoch), Last: logrecord.Seq(im.version)}}
}

// Get returns the salt of any incarnation up to the current one. Its epoch has the same number.
func (im image) Get(key []byte) ([]byte, bool, error) {
	if bytes.Equal(key, versionKey()) {
		return strconv.AppendInt(nil, int64(im.version), 10), true, nil
	} else if bytes.Equal(key, diskKey()) {
		return []byte(im.fs), im.fs != "", nil
	} else if bytes.Equal(key, meta.CountersKey()) {
		return nil, false, nil
	}
	epoch := uint64(binary.BigEndian.Uint32(key[1:]))
	salt := sha256.Sum256(append([]byte(im.volume), key...))
	return append(binary.LittleEndian.AppendUint64(nil, epoch), salt[:]...), epoch > 0 && epoch <= im.epoch, nil
}

func (im image) Each(visit func(key, value []byte) error) error {
	keys := [][]byte{versionKey(), meta.SaltKey(uint32(im.epoch))}
	if im.fs != "" {
		keys = append(keys, diskKey())
	}
	slices.SortFunc(keys, bytes.Compare)
	for _, key := range keys {
		value, _, _ := im.Get(key)
		if err := visit(key, value); err != nil {
			return err
		}
	}
	return nil
}

// Scan is called only for chunks, of which an image has none.
func (image) Scan(_, _ []byte, _ func(key, value []byte) error) error { return nil }

func (image) Seals(logrecord.BlobID, uint32, uint32) ([]logrecord.Seal, error) {
	return nil, errors.ErrUnsupported
}

func (image) ExportTo(cachestore.Want, cachestore.Content) (cachestore.Content, error) {
	return cachestore.Content{}, errors.ErrUnsupported
}
