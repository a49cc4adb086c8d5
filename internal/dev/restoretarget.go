package dev

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/internal/authority"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/provision"
	"github.com/remora-storage/remora/tiering/restore"
	"github.com/remora-storage/remora/tiering/snapshot"
)

// RestoreTarget is a new volume in a dev directory. It implements provision.Destination.
type RestoreTarget struct {
	dir, title string
	known      Known
	from       *restore.Snapshot
	resume     string    // the command line that resumes the restore
	home       Home      // set by Begin
	promoted   *promoted // nil unless the volume continues one of another site
}

// NewRestoreTarget returns the destination for a restore to the volume with this title, or an error
// if the name is in use. Call SetSource before the restore.
func NewRestoreTarget(ctx context.Context, dir, title string) (*RestoreTarget, error) {
	known, err := Lookup(ctx, dir, title)
	switch {
	case err != nil:
		return nil, err
	case known.Restoring:
		return nil, fmt.Errorf("--to %s: a pod has begun to restore that volume because of its \"from\" annotation; "+
			"choose another name, or discard that restore with `%s`", title, AbortCommand(dir, title))
	case known.UID != "":
		return nil, fmt.Errorf("--to %s: that volume exists, and a restore never overwrites a volume; "+
			"choose another name", title)
	}
	return &RestoreTarget{dir: dir, title: title, known: known}, nil
}

// SetSource sets what is restored, and the command line that resumes the restore.
func (t *RestoreTarget) SetSource(from *restore.Snapshot, resume string) {
	t.from, t.resume = from, resume
}

// Node returns the node that holds the restored replica. It is valid after Begin.
func (t *RestoreTarget) Node() string { return t.home.Node }

// Check rejects a restore that would reuse another volume's key or exceed the class's maximum size.
func (t *RestoreTarget) Check(ctx context.Context) error {
	if err := t.checkKeyUnused(ctx, t.from.Source().Bucket); err != nil {
		return fmt.Errorf("--to %s: %w", t.title, err)
	}
	return CheckSize(ctx, t.dir, t.from.Class, t.from.Size)
}

// checkKeyUnused rejects a key file that an earlier volume of the same name left behind. In the
// bucket, that key points to the earlier volume's snapshots.
func (t *RestoreTarget) checkKeyUnused(ctx context.Context, b *bucket.Bucket) error {
	if t.known.Key == "" || t.promoted != nil {
		return nil
	}
	keys, err := ReadKey(t.known.Key, t.known.Namespace)
	if err != nil {
		return err
	}
	if _, err = restore.ByKey(ctx, b, keys); errors.Is(err, catalogue.ErrNoSnapshot) {
		return nil
	} else if err != nil {
		return err
	}
	return fmt.Errorf("%s is the key of an earlier volume's snapshots; move it to a safe place and pass it "+
		"with --key, or choose another name", t.known.Key)
}

// Begin creates the volume's directories, locks the restore and writes its marker.
func (t *RestoreTarget) Begin(context.Context) (_ provision.PendingVolume, err error) {
	if t.home, err = HomeOf(t.dir, t.title); err != nil {
		return nil, err
	}
	running, err := t.home.BeginRestore(t.resume)
	if err != nil {
		return nil, err
	}
	return &pendingVolume{home: t.home, from: t.from, running: running, promoted: t.promoted}, nil
}

// pendingVolume implements provision.PendingVolume.
type pendingVolume struct {
	home     Home
	from     *restore.Snapshot
	running  *Restore
	object   v1alpha1.Volume // set by Place, stored by Commit
	promoted *promoted
}

// restoreCacheBytes bounds the metadata cache of a restore. The store's default is sized for a sidecar.
const restoreCacheBytes = 128 << 20

func (p *pendingVolume) Place(_ context.Context, encrypted bool) (place provision.Target, err error) {
	if p.object, err = authority.New(p.home.Namespace, p.home.Name); err == nil && p.promoted != nil {
		err = p.promoted.adopt(&p.object, p.from.Volume(), p.home.Key)
	}
	if err != nil {
		return place, err
	}
	place.Place = snapshot.Place{FS: disk.OS, Disks: p.home.Disks, Tenant: p.home.Namespace, Volume: p.object.Name,
		UID: p.object.UID, Rand: rand.Reader, Logger: slog.New(slog.DiscardHandler), CacheBytes: restoreCacheBytes}
	if place.Group, err = diskdir.ParseID(p.object.Group); err != nil {
		return place, err
	}
	if encrypted {
		if place.Keys, err = ensureKey(p.home.Key, p.home.Namespace); err != nil {
			return place, fmt.Errorf("create the key of the new volume: %w", err)
		}
	}
	return place, nil
}

func (p *pendingVolume) Commit(ctx context.Context, r provision.Replica) error {
	o, s := p.object, p.from
	o.Class, o.Size, o.KeyID, o.Phase = s.Class, max(o.Size, s.Size), r.KeyID, v1alpha1.VolumeReady
	o.Epoch, o.Incarnation = max(o.Epoch, uint64(s.Position.Epoch)), max(o.Incarnation, uint32(s.Position.Incarnation))
	o.Members = []v1alpha1.Member{{Replica: r.ID.String(), Node: p.home.Node, Disk: r.Disk, Role: v1alpha1.RoleVoter}}
	_, err := p.home.Objects.Update(ctx, o)
	return err
}

func (p *pendingVolume) End(committed bool) error {
	defer p.running.Close()
	if committed {
		return p.running.Finish()
	}
	return nil
}
