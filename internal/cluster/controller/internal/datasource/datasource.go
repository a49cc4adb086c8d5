// Package datasource implements VolumeSnapshots and the dataSource of claims for the controller.
//
//	contents.go  a VolumeSnapshotContent gets a Snapshot, and deletes it
//	groupcontents.go  so does a VolumeGroupSnapshotContent
//	volumes.go   a new Volume pins the snapshot that it starts from, and releases it later
//	pins.go      those pins, and contentpins.go those of contents, return after a catalog repair
//	resolve.go   which snapshot that is, and whether the Volume may use it
//	copy.go      a snapshot of another namespace or bucket is copied under a new key
//	replica.go   without a bucket, a keeper copies a replica of the source
//
// Each step follows from the objects and the bucket, so the controller may stop after any write.
package datasource

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"go.opentelemetry.io/otel/trace"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/cluster/internal/volumekey"
	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/tiering/browse"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/volume/pvc"
	"github.com/remora-storage/remora/webhook/spec"
)

// Config holds the dependencies that the controller provides. All fields but Keys and Spans are
// required.
type Config struct {
	Live   client.Client
	Cached client.Reader
	State  func() *rules.State // the latest state of the cluster, read-only
	// Inventory returns the inventory of a namespace in the bucket of a class, with a new
	// protection.Guard.
	Inventory func(namespace, class string) *inventory.Client
	Keys      *volumekey.Service
	Record    func(context.Context, rules.Object, rules.Event)
	Spans     *telemetry.Recorder
	Logger    *slog.Logger
}

func (c *Config) bucketURL(class string) string { return c.State().Classes[class].Bucket.URL }

// span runs work in a span about an object.
func (c *Config) span(ctx context.Context, name string, o metav1.Object, work func(context.Context) error) error {
	ctx, span := c.Spans.Start(ctx, "controller."+name, trace.WithAttributes(telemetry.ObjectKey.String(o.GetName())))
	err := work(ctx)
	telemetry.End(span, err)
	return err
}

// stored is the snapshot of one volume in a bucket.
type stored struct {
	time     time.Time
	catalog  *catalogue.Client
	manifest *pack.Manifest // without packs and pages; nil for a claim that had never been mounted
}

func (s stored) browser() *browse.Browser { return browse.New(browse.Config{Catalogue: s.catalog}) }

// group looks a snapshot group up in its bucket, or returns catalogue.ErrNoSnapshot.
func (c *Config) group(ctx context.Context, h pvc.SnapshotHandle) (*inventory.Group, error) {
	if c.bucketURL(h.Class) == "" {
		return nil, fmt.Errorf("snapshot %s: VolumeClass %s does not exist or has no bucket; fix: recreate the class with "+
			"the bucket that holds the snapshot", h, h.Class)
	}
	inv, err := c.Inventory(h.Namespace, h.Class).Read(ctx)
	if err != nil {
		return nil, err
	}
	if g := inv.Group(h.Name); g != nil && !g.Deleting {
		return g, nil
	}
	return nil, fmt.Errorf("%w: %s was deleted from the bucket, or never reached it", catalogue.ErrNoSnapshot, h)
}

// open is like group, for the snapshot of one volume.
func (c *Config) open(ctx context.Context, h pvc.SnapshotHandle) (s stored, _ error) {
	g, err := c.group(ctx, h)
	switch {
	case err != nil:
		return s, err
	case h.Member != "":
	case len(g.Members) == 0:
		return stored{time: g.Time}, nil
	case len(g.Members) > 1:
		return s, fmt.Errorf("snapshot %s contains %d volumes; allowed: one; fix: add /VOLUME-ID to the handle, or restore "+
			"each with the annotation %s/%s", h, len(g.Members), spec.Domain, spec.AttrFrom)
	default:
		h.Member = string(g.Members[0].ID)
	}
	var n pack.Number
	if s.catalog, n, err = c.Inventory(h.Namespace, h.Class).FindGroup(ctx, h.Member, g.Name); err == nil {
		s.manifest, err = s.catalog.Summary(ctx, n) // a caller may wait for hours
	}
	s.time = g.Time
	return s, err
}

const (
	// retakeAfter is the minimum time between two attempts to take a snapshot.
	retakeAfter = 30 * time.Second
	// reportPendingAfter allows for a pod or a keeper to start. Some backup tools abort at the first
	// error of a VolumeSnapshot.
	reportPendingAfter = 30 * time.Second
)

// ensureSnapshot requests the Snapshot of claims, and returns its status. If the Snapshot has failed or
// cannot begin, it returns the reason, and a later call requests a new one.
func (c *Config) ensureSnapshot(ctx context.Context, key client.ObjectKey, of v1alpha1.SnapshotSpec) (st v1alpha1.SnapshotStatus, _ error) {
	o, claim := &v1alpha1.Snapshot{}, strings.Join(of.AllClaims(), ", ")
	switch err := c.Cached.Get(ctx, key, o); {
	case apierrors.IsNotFound(err):
		o.Namespace, o.Name, o.Spec = key.Namespace, key.Name, of
		// An outdated CRD would drop spec.claim.
		return st, client.IgnoreAlreadyExists(c.Live.Create(ctx, o, client.FieldValidation(metav1.FieldValidationStrict)))
	case err != nil:
		return st, err
	case o.Status.Phase == v1alpha1.SnapshotPending && o.Status.Message != "" && time.Since(o.CreationTimestamp.Time) > reportPendingAfter:
		return st, fmt.Errorf("cannot take a snapshot of claim %s yet: %s", claim, o.Status.Message)
	case o.Status.Phase != v1alpha1.SnapshotFailed:
		return o.Status, nil
	}
	err := fmt.Errorf("cannot take a snapshot of claim %s, retrying: %s", claim, o.Status.Message)
	if time.Since(o.CreationTimestamp.Time) > retakeAfter {
		err = errors.Join(err, client.IgnoreNotFound(c.Live.Delete(ctx, o.DeepCopy(), client.Preconditions{UID: &o.UID})))
	}
	return st, err
}

// IsBeingListed reports whether the Snapshot of an unmounted claim has been chosen, and may have a pin,
// but is not known to be in the inventory yet.
func IsBeingListed(o *v1alpha1.Snapshot) bool {
	return o.Status.Phase == v1alpha1.SnapshotPending && o.Status.Class != ""
}

// deleteSnapshot deletes a snapshot and its Snapshot object. The class may be empty if the object was
// never seen to be uploading. The data stays in the bucket while a volume pins it.
func (c *Config) deleteSnapshot(ctx context.Context, h pvc.SnapshotHandle) error {
	o, key := &v1alpha1.Snapshot{}, client.ObjectKey{Namespace: h.Namespace, Name: h.Name}
	err := c.Live.Get(ctx, key, o)
	exists := err == nil
	if client.IgnoreNotFound(err) != nil {
		return err
	}
	if phase := o.Status.Phase; phase == v1alpha1.SnapshotTaking || phase == v1alpha1.SnapshotUploading || IsBeingListed(o) {
		cancel := fmt.Appendf(nil, `{"metadata":{"annotations":{%q:"true"}}}`, v1alpha1.AnnotationDeleteData)
		return cmp.Or(c.Live.Patch(ctx, o, client.RawPatch(types.MergePatchType, cancel)),
			fmt.Errorf("waiting for the upload of Snapshot %s to be canceled", h.Name))
	}
	if class := cmp.Or(h.Class, o.Status.Class); class != "" {
		if err := c.Inventory(h.Namespace, class).Retire(ctx, h.Name); err != nil {
			return fmt.Errorf("delete snapshot %s from the bucket of class %s: %w", h.Name, class, err)
		}
	}
	if !exists { // the group may have been imported meanwhile
		if err := c.Live.Get(ctx, key, o); err != nil {
			return client.IgnoreNotFound(err)
		}
	}
	return client.IgnoreNotFound(c.Live.Delete(ctx, o, client.Preconditions{ResourceVersion: &o.ResourceVersion}))
}
