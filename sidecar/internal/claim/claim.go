// Package claim binds a volume in the pod's spec to its Volume object and its encryption key. It
// creates both for a new volume, and rejects a spec that an existing volume cannot satisfy.
package claim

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
	"github.com/remora-storage/remora/sidecar/authority"
	"github.com/remora-storage/remora/webhook/spec"
)

// Config configures a Claim.
type Config struct {
	Spec   spec.Volume // the volume as the pod requests it
	Name   string      // name of the Volume object; see SetName
	Tenant string      // namespace of the pod
	Node   string      // node that runs the pod

	Objects authority.GetUpdater // the Volume store
	Plugin  *authority.Node      // source of encryption keys; nil in dev mode
	KeyDir  string               // directory of the key files in dev mode

	Rand   io.Reader
	Logger *slog.Logger
}

// Claim holds the Volume object of one of the pod's volumes, as last read or written through the
// Claim. Its methods are safe for concurrent use.
type Claim struct {
	cfg Config

	mu     sync.Mutex
	object v1alpha1.Volume
}

// New returns a Claim whose object has only the fields that the pod's spec determines. Prepare reads
// the rest.
func New(cfg Config) *Claim {
	return &Claim{cfg: cfg, object: v1alpha1.Volume{
		Namespace: cfg.Tenant, Name: cfg.Name, Class: cfg.Spec.Class, Size: cfg.Spec.Size}}
}

// Spec returns the volume as the pod requests it.
func (c *Claim) Spec() spec.Volume { return c.cfg.Spec }

// Object returns the cached Volume object. The caller must not modify its slices.
func (c *Claim) Object() v1alpha1.Volume {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.object
}

// Set replaces the cached Volume object.
func (c *Claim) Set(o v1alpha1.Volume) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.object = o
}

// Name returns the name of the Volume object.
func (c *Claim) Name() string { return c.Object().Name }

// SetName binds the Claim to the Volume that the node plugin has chosen. Call it before Prepare.
func (c *Claim) SetName(name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.object.Name = name
}

// RaiseSize records in the cached object that the volume has grown.
func (c *Claim) RaiseSize(size int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.object.Size = max(c.object.Size, size)
}

// BucketName returns the name under which the volume's snapshots are listed. For a
// PersistentVolumeClaim that is the claim's name, which is the same in a new cluster.
func (c *Claim) BucketName() string { return cmp.Or(c.cfg.Spec.Claim, c.Name()) }

// Prepare reads or creates the Volume object. It rejects a spec that would shrink the volume.
func (c *Claim) Prepare(ctx context.Context) error {
	if err := c.ensureObject(ctx); err != nil {
		return err
	}
	c.logReplicaMismatch()
	return c.checkSize()
}

// ensureObject reads the Volume object, and creates the object if it does not exist.
func (c *Claim) ensureObject(ctx context.Context) error {
	have, err := c.cfg.Objects.Get(ctx, c.Name())
	if err == nil {
		c.Set(have)
		return nil
	}
	if !errors.Is(err, authority.ErrNotFound) {
		return err
	}
	uid := make([]byte, 16)
	if _, err := c.cfg.Rand.Read(uid); err != nil {
		return fmt.Errorf("generate a volume UID: %w", err)
	}
	group, err := diskdir.NewID(c.cfg.Rand)
	if err != nil {
		return err
	}
	o := c.Object()
	o.UID, o.Group = hex.EncodeToString(uid), group.String()
	if c.cfg.Spec.Replicas > 1 && c.cfg.Spec.Bucket.From == "" {
		o.Replicas, o.OwnerNode = c.cfg.Spec.Replicas, c.cfg.Node
	}
	if o, err = c.cfg.Objects.Update(ctx, o); err != nil {
		return err
	}
	c.Set(o)
	return nil
}

// logReplicaMismatch logs if the class specifies a different replica count than the volume has. The
// class determines the count only when the volume is created.
func (c *Claim) logReplicaMismatch() {
	o := c.Object()
	if have := o.DesiredReplicas(); have != max(c.cfg.Spec.Replicas, 1) && o.Phase != v1alpha1.VolumePending {
		c.cfg.Logger.Info("replica count differs from the class; the class applies only to new volumes",
			"volume", c.Name(), "copies", have, "class", c.cfg.Spec.Class, "classCopies", c.cfg.Spec.Replicas)
	}
}

// checkSize rejects a size annotation that was lowered. A Volume that is larger than the annotation
// for another reason keeps its size. In a cluster the node plugin performs this check.
func (c *Claim) checkSize() error {
	files, ok := c.cfg.Objects.(authority.Files)
	if !ok {
		return nil
	}
	if err := c.cfg.Spec.CheckShrink(c.Name(), c.Object().Size, files.RequestedSize(c.Object())); err != nil {
		return err
	}
	if err := files.SetRequestedSize(c.Name(), c.cfg.Spec.Size); err != nil {
		c.cfg.Logger.Warn("cannot record the requested size", "volume", c.Name(), "err", err)
	}
	return nil
}

// Modify applies change to the latest version of the Volume object, retrying on conflicts, and
// caches the result.
func (c *Claim) Modify(ctx context.Context, change func(*v1alpha1.Volume)) error {
	o, err := authority.Modify(ctx, c.cfg.Objects, c.Name(), func(o *v1alpha1.Volume) error { change(o); return nil })
	if err == nil {
		c.Set(o)
	}
	return err
}

// MarkReady records in the Volume object that the volume's file system has been initialized. No
// request may be served before MarkReady succeeds.
func (c *Claim) MarkReady(ctx context.Context) error {
	if c.Object().Phase == v1alpha1.VolumeReady {
		return nil
	}
	return c.Modify(ctx, func(o *v1alpha1.Volume) { o.Phase = v1alpha1.VolumeReady })
}

// MarkFormatted records in the Volume object that a block volume has its file system.
func (c *Claim) MarkFormatted(ctx context.Context) error {
	if c.Object().FSType != "" {
		return nil
	}
	_, err := authority.Modify(ctx, c.cfg.Objects, c.Name(), func(o *v1alpha1.Volume) error {
		o.FSType = cmp.Or(o.FSType, c.cfg.Spec.FSType)
		return nil
	})
	if err == nil { // the other cached fields keep the values that the volume was opened with
		c.mu.Lock()
		defer c.mu.Unlock()
		c.object.FSType = c.cfg.Spec.FSType
	}
	return err
}
