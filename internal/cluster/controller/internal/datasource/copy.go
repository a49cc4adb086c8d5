package datasource

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/internal/cluster/internal/volumekey"
	"github.com/remora-storage/remora/internal/readbudget"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/upload"
	"github.com/remora-storage/remora/volume/pvc"
)

// A sidecar gets neither the keys nor the objects of another namespace. The controller therefore
// copies such a snapshot into the claim's namespace and bucket, where it is the only snapshot of a
// volume with a new key. That volume exists only in the bucket.

// copyOf returns where the copy for a Volume is stored. Its name is also the ID of its volume.
func copyOf(o *v1alpha1.VolumeObject) pvc.SnapshotHandle {
	return pvc.SnapshotHandle{Namespace: o.Namespace, Class: o.Spec.Class, Name: inventory.CopyPrefix + o.ID()}
}

func (r *Volumes) ensureCopy(ctx context.Context, o *v1alpha1.VolumeObject, from stored) (stored, error) {
	if s, err := r.open(ctx, copyOf(o)); !errors.Is(err, catalogue.ErrNoSnapshot) {
		return s, err
	}
	unpin, err := from.catalog.Hold(ctx, from.manifest.Number, o.Namespace+"/"+o.Spec.Claim)
	if err != nil {
		return stored{}, err
	}
	defer unpin()
	readbudget.Release(ctx)
	done, err := r.copying.wait(ctx, o.Namespace)
	if err != nil {
		return stored{}, err
	}
	defer done()
	if _, failedBefore := r.reported.Load(pvc.HandleOf(o)); !failedBefore {
		r.progress(ctx, o, "copying %d MiB of %v under a new key", from.manifest.Blocks>>8, o.Status.Source)
	}
	if err := r.span(ctx, "copy_source", o, func(ctx context.Context) error { return r.copy(ctx, o, from) }); err != nil {
		return stored{}, err
	}
	return r.open(ctx, copyOf(o))
}

func (r *Volumes) copy(ctx context.Context, o *v1alpha1.VolumeObject, from stored) (err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	h := copyOf(o)
	in := r.Inventory(h.Namespace, h.Class)
	to := upload.Config{Bucket: in.Bucket, Volume: pack.Volume(h.Name), Name: h.Namespace + "/" + h.Name, SnapshotName: h.Name,
		FS: vfs.NewMem(), Rand: rand.Reader, Now: time.Now, Logger: r.Logger,
		MayPage: func() bool { return true }, // only keepers and the sidecars of new pods read a copy
		Throttle: func() {
			if apierrors.IsNotFound(r.Cached.Get(ctx, client.ObjectKeyFromObject(o), &v1alpha1.VolumeObject{})) {
				cancel()
			}
		}}
	if from.catalog.Keys != nil {
		if to.Keys, err = r.keysOfCopy(ctx, in, h); err != nil {
			return err
		}
	}
	// Register first, so that deleteCopy finds an unfinished upload.
	listed := inventory.Volume{Name: h.Name, ID: to.Volume, KeyID: to.Keys.ID()}
	if err := in.Register(ctx, listed, r.State().Classes[h.Class].Bucket.RecoveryKey); err != nil {
		return err
	}
	s, err := from.browser().Copy(ctx, from.manifest.Number, to)
	if err != nil {
		return err
	}
	return in.Add(ctx, inventory.Group{Name: h.Name, Time: s.Time, Consistency: inventory.Crash,
		Members: []inventory.Member{{Volume: h.Name, ID: to.Volume, Time: s.Time, Number: s.Number, Bytes: s.Bytes}}})
}

// keysOfCopy returns the keys of a copy. A copy that has begun never gets a new key, even if a restore
// of etcd has lost its Secret, because the new Secret would hide the wrapped key in the bucket.
func (r *Volumes) keysOfCopy(ctx context.Context, in *inventory.Client, h pvc.SnapshotHandle) (*seal.Keys, error) {
	inv, err := in.Read(ctx)
	if err != nil {
		return nil, err
	}
	begun := inv.Volume(pack.Volume(h.Name))
	if begun == nil || begun.KeyID == "" {
		return r.ensureKey(ctx, h)
	}
	catalog, err := in.Open(ctx, *begun)
	if err != nil {
		return nil, fmt.Errorf("read the key of the unfinished copy (a new claim would not need it): %w", err)
	}
	return catalog.Keys, nil
}

// ensureKey returns the keys of a new copy. Like the key of every volume that has had snapshots,
// its Secret is never deleted.
func (r *Volumes) ensureKey(ctx context.Context, h pvc.SnapshotHandle) (*seal.Keys, error) {
	key := make([]byte, 32)
	_, _ = rand.Read(key) // never fails (crypto/rand)
	s := volumekey.NewSecret(v1alpha1.KeysNamespace, h.Namespace, h.Name)
	err := r.Keys.Write(ctx, s, key)
	if err == nil {
		err = r.Live.Create(ctx, s)
	}
	if existing := (&corev1.Secret{}); apierrors.IsAlreadyExists(err) {
		if err = r.Live.Get(ctx, client.ObjectKeyFromObject(s), existing); err == nil {
			key, err = r.Keys.Read(ctx, existing)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("create Secret %s: %w", s.Name, err)
	}
	return seal.New(key, h.Namespace)
}

// deleteCopy deletes the finished or unfinished copy for a Volume, if there is one.
func (r *Volumes) deleteCopy(ctx context.Context, o *v1alpha1.VolumeObject) error {
	h := copyOf(o)
	if err := r.deleteSnapshot(ctx, h); err != nil {
		return err
	}
	return r.Inventory(h.Namespace, h.Class).DeleteUnpinned(ctx, pack.Volume(h.Name))
}
