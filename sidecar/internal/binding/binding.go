// Package binding binds a volume in the pod's spec to its Volume object and its encryption key. It
// creates both for a new volume, and rejects a spec that an existing volume cannot satisfy.
package binding

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/internal/authority"
	"github.com/remora-storage/remora/sidecar/podsocket"
	"github.com/remora-storage/remora/webhook/spec"
)

// Config configures a Volume.
type Config struct {
	Spec   spec.Volume // the volume as the pod requests it
	Name   string      // name of the Volume object; see SetName
	Tenant string      // namespace of the pod
	Node   string      // node that runs the pod

	Objects authority.GetUpdater // the Volume store
	Plugin  *podsocket.Client    // source of encryption keys; nil in dev mode
	KeyDir  string               // directory of the key files in dev mode

	Rand   io.Reader
	Logger *slog.Logger
}

// Volume holds the Volume object of one of the pod's volumes, as its methods last read or wrote
// it. It is safe for concurrent use.
type Volume struct {
	cfg Config

	mu     sync.Mutex
	object v1alpha1.Volume
}

// New returns a Volume whose object has only the fields that the pod's spec determines. Prepare reads
// the rest.
func New(cfg Config) *Volume {
	return &Volume{cfg: cfg, object: v1alpha1.Volume{
		Namespace: cfg.Tenant, Name: cfg.Name, Class: cfg.Spec.Class, Size: cfg.Spec.Size}}
}

// Spec returns the volume as the pod requests it.
func (b *Volume) Spec() spec.Volume { return b.cfg.Spec }

// Object returns the cached Volume object. The caller must not modify its slices.
func (b *Volume) Object() v1alpha1.Volume {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.object
}

// Set replaces the cached Volume object.
func (b *Volume) Set(o v1alpha1.Volume) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.object = o
}

// Name returns the name of the Volume object.
func (b *Volume) Name() string { return b.Object().Name }

// SetName selects the Volume object that the node plugin has chosen. Call it before Prepare.
func (b *Volume) SetName(name string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.object.Name = name
}

// RaiseSize records in the cached object that the volume has grown.
func (b *Volume) RaiseSize(size int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.object.Size = max(b.object.Size, size)
}

// BucketName returns the name under which the volume's snapshots are listed. For a
// PersistentVolumeClaim that is the claim's name, which is the same in a new cluster.
func (b *Volume) BucketName() string { return cmp.Or(b.cfg.Spec.Claim, b.Name()) }

// Prepare reads or creates the Volume object. It rejects a spec that would shrink the volume.
func (b *Volume) Prepare(ctx context.Context) error {
	if err := b.ensureObject(ctx); err != nil {
		return err
	}
	b.logReplicaMismatch()
	return b.checkSize()
}

// ensureObject reads the Volume object, and creates the object if it does not exist.
func (b *Volume) ensureObject(ctx context.Context) error {
	have, err := b.cfg.Objects.Get(ctx, b.Name())
	if err == nil {
		b.Set(have)
		return nil
	}
	if !errors.Is(err, authority.ErrNotFound) {
		return err
	}
	uid := make([]byte, 16)
	if _, err := b.cfg.Rand.Read(uid); err != nil {
		return fmt.Errorf("generate a volume UID: %w", err)
	}
	group, err := diskdir.NewID(b.cfg.Rand)
	if err != nil {
		return err
	}
	o := b.Object()
	o.UID, o.Group = hex.EncodeToString(uid), group.String()
	if b.cfg.Spec.Replicas > 1 && b.cfg.Spec.Bucket.From == "" {
		o.Replicas, o.OwnerNode = b.cfg.Spec.Replicas, b.cfg.Node
	}
	if o, err = b.cfg.Objects.Update(ctx, o); err != nil {
		return err
	}
	b.Set(o)
	return nil
}

// logReplicaMismatch logs if the class specifies a different replica count than the volume has. The
// class determines the count only when the volume is created.
func (b *Volume) logReplicaMismatch() {
	o := b.Object()
	if have := o.DesiredReplicas(); have != max(b.cfg.Spec.Replicas, 1) && o.Phase != v1alpha1.VolumePending {
		b.cfg.Logger.Info("replica count differs from the class; the class applies only to new volumes",
			"volume", b.Name(), "copies", have, "class", b.cfg.Spec.Class, "classCopies", b.cfg.Spec.Replicas)
	}
}

// checkSize rejects a size annotation that was lowered. A Volume that is larger than the annotation
// for another reason keeps its size. In a cluster the node plugin performs this check.
func (b *Volume) checkSize() error {
	files, ok := b.cfg.Objects.(authority.Files)
	if !ok {
		return nil
	}
	if err := b.cfg.Spec.CheckShrink(b.Name(), b.Object().Size, files.RequestedSize(b.Object())); err != nil {
		return err
	}
	if err := files.SetRequestedSize(b.Name(), b.cfg.Spec.Size); err != nil {
		b.cfg.Logger.Warn("cannot record the requested size", "volume", b.Name(), "err", err)
	}
	return nil
}

// Modify applies change to the latest version of the Volume object, retrying on conflicts, and
// caches the result.
func (b *Volume) Modify(ctx context.Context, change func(*v1alpha1.Volume)) error {
	o, err := authority.Modify(ctx, b.cfg.Objects, b.Name(), func(o *v1alpha1.Volume) error { change(o); return nil })
	if err == nil {
		b.Set(o)
	}
	return err
}

// MarkReady records in the Volume object that the volume's file system has been initialized. No
// request may be served before MarkReady succeeds.
func (b *Volume) MarkReady(ctx context.Context) error {
	if b.Object().Phase == v1alpha1.VolumeReady {
		return nil
	}
	return b.Modify(ctx, func(o *v1alpha1.Volume) { o.Phase = v1alpha1.VolumeReady })
}

// MarkFormatted records in the Volume object that a block volume has its file system.
func (b *Volume) MarkFormatted(ctx context.Context) error {
	if b.Object().FSType != "" {
		return nil
	}
	_, err := authority.Modify(ctx, b.cfg.Objects, b.Name(), func(o *v1alpha1.Volume) error {
		o.FSType = cmp.Or(o.FSType, b.cfg.Spec.FSType)
		return nil
	})
	if err == nil { // the other cached fields keep the values that the volume was opened with
		b.mu.Lock()
		defer b.mu.Unlock()
		b.object.FSType = b.cfg.Spec.FSType
	}
	return err
}
