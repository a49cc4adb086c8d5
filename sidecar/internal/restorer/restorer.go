// Package restorer fills a pod's new volumes from the snapshots that their "from" annotations name.
// A restore runs before the volume is opened, resumes after an interruption and never overwrites a
// volume that already has content.
package restorer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/internal/authority"
	"github.com/remora-storage/remora/sidecar/internal/backup"
	"github.com/remora-storage/remora/sidecar/internal/binding"
	"github.com/remora-storage/remora/sidecar/podsocket"
	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/provision"
	"github.com/remora-storage/remora/tiering/resolve"
	"github.com/remora-storage/remora/tiering/restore"
	"github.com/remora-storage/remora/webhook/spec"
)

// Config holds the settings that all volumes of a pod share.
type Config struct {
	Tenant    string // namespace of the pod
	Node      string // node that runs the pod
	Disks     string // directory that contains the tenant's disk directories
	InCluster bool   // false in dev mode

	Objects authority.GetUpdater // the Volume store
	Events  *podsocket.Client    // turns the outcome of a restore into a Kubernetes event; may be nil

	// Advise adds the command that fixes an error to its message.
	Advise func(error) error

	FS     disk.FS
	Logger *slog.Logger
}

// Volume restores one of the pod's volumes.
type Volume struct {
	cfg      *Config
	spec     spec.Volume
	binding  *binding.Volume
	backup   *backup.Volume
	setState func(string)

	sourceKeys map[pack.Volume][]byte // the keys that findSource has used
	lazy       bool                   // see RestoredLazily
}

// New returns the restorer of a pod's volume. It reports progress by calling setState with the
// states of package status.
func New(cfg *Config, c *binding.Volume, b *backup.Volume, setState func(string)) *Volume {
	return &Volume{cfg: cfg, spec: c.Spec(), binding: c, backup: b, setState: setState,
		sourceKeys: map[pack.Volume][]byte{}}
}

// RestoreAll restores the pod's new volumes, and keeps them from starting at different points in
// time. Each volume is restored only once, so RestoreAll restores none unless it finds the
// snapshots for all. It also fails if another volume of the pod existed before its "from"
// annotation was set, or has been in use since its restore to the same point in time.
//
// No volume is opened before all are restored, so a volume that is not Ready is unchanged since its
// restore.
func RestoreAll(ctx context.Context, volumes []*Volume) error {
	var pending, skipped, used []*Volume
	for _, v := range volumes {
		switch o, err := v.cfg.Objects.Get(ctx, v.binding.Name()); {
		case v.spec.Bucket.From == "": // if Get has failed, RestoreOnce checks again
			if err := v.checkNoRestoreBegun(ctx, o); err != nil {
				return fmt.Errorf("volume %s: %w", v.binding.Name(), err)
			}
		case errors.Is(err, authority.ErrNotFound) || err == nil && o.Phase == v1alpha1.VolumePending:
			pending = append(pending, v)
		case err != nil:
			return fmt.Errorf("volume %s: %w", v.binding.Name(), err)
		case o.RestoredFrom != v.spec.Bucket.From:
			v.binding.Set(o)
			skipped = append(skipped, v)
		case o.Phase == v1alpha1.VolumeReady:
			used = append(used, v)
		}
	}
	for _, v := range pending {
		if why := v.conflict(skipped, used); why != "" {
			return fmt.Errorf("volume %s: %w", v.binding.Name(),
				v.restoreFailed(ctx, fmt.Errorf("the restore would be inconsistent with another volume of the pod: %s", why)))
		}
	}
	for _, v := range skipped {
		v.cfg.Logger.Warn("volume is not restored", "volume", v.binding.Name(), "why", v.whySkipped())
		v.emitEvent(ctx, podsocket.Outcome{Skipped: true, Message: v.whySkipped()})
	}
	later := pending[min(1, len(pending)):] // for the first volume, restore performs the next two steps
	for _, v := range later {
		if _, err := v.findSource(ctx); err != nil {
			return fmt.Errorf("volume %s: %w", v.binding.Name(), v.restoreFailed(ctx, err))
		}
	}
	for _, v := range later {
		if err := v.recordRestore(ctx); err != nil {
			return fmt.Errorf("volume %s: %w", v.binding.Name(), v.cfg.Advise(err))
		}
	}
	for _, v := range pending {
		if err := v.restoreNew(ctx); err != nil {
			v.setState(status.Failed)
			return fmt.Errorf("volume %s: %w", v.binding.Name(), v.cfg.Advise(err))
		}
	}
	return nil
}

// conflict explains which existing volume of the pod prevents the restore of v, or returns "".
func (v *Volume) conflict(skipped, used []*Volume) string {
	if len(skipped) > 0 {
		return skipped[0].whySkipped()
	}
	for _, other := range used {
		if samePointInTime(v.spec.Bucket.From, other.spec.Bucket.From) {
			return fmt.Sprintf("%s has been in use since it was restored to the same point in time; to restore "+
				"both, %s; to restore only this volume, remove %s", other.binding.Name(), v.howToStartOver(), other.annotation())
		}
	}
	return ""
}

// samePointInTime reports whether two "from" values name the same snapshot or time, regardless of
// their source volumes.
func samePointInTime(a, b string) bool {
	x, errX := spec.ParseFrom(a)
	y, errY := spec.ParseFrom(b)
	return errX == nil && errY == nil && x.Snapshot == y.Snapshot && x.Time.Equal(y.Time)
}

// restoreNew creates the volume's object and key, and restores the volume.
func (v *Volume) restoreNew(ctx context.Context) error {
	if err := v.binding.Prepare(ctx); err != nil {
		return err
	}
	keys, err := v.binding.OpenKeys(ctx)
	if err != nil {
		return err
	}
	return v.RestoreOnce(ctx, keys)
}

// RestoreOnce restores a new volume from the snapshot that its "from" annotation names. The volume
// stays Pending until the replica is durable, so an interrupted restore resumes and a
// finished restore is never repeated.
func (v *Volume) RestoreOnce(ctx context.Context, keys *seal.Keys) error {
	if v.binding.Object().Phase != v1alpha1.VolumePending {
		return nil
	}
	if v.spec.Bucket.From == "" {
		if v.binding.Object().RestoredFrom == "" {
			v.removeStaged()
		}
		return v.checkNoRestoreBegun(ctx, v.binding.Object())
	}
	v.setState(status.Restoring)
	defer v.setState(status.Recovering)
	var s *restore.Snapshot
	err := v.backup.Unavailable()
	if err == nil {
		err = v.backup.Observe(ctx, "restore", func(ctx context.Context) (err error) {
			s, err = v.restore(ctx, keys)
			return err
		})
	}
	if err != nil {
		return v.restoreFailed(ctx, err)
	}
	v.cfg.Logger.Info("volume is restored", "volume", v.binding.Name(), "from", v.spec.Bucket.From, "of", s.Time, "lazy", v.lazy)
	message := fmt.Sprintf("restored from %s, as of %s", v.spec.Bucket.From, s.Time.UTC().Format(time.RFC3339))
	if v.lazy {
		message += "; its content is downloaded in the background"
	}
	v.emitEvent(ctx, podsocket.Outcome{Message: message})
	return nil
}

func (v *Volume) restore(ctx context.Context, keys *seal.Keys) (*restore.Snapshot, error) {
	if o := v.binding.Object(); o.UsesReplicaGroup() {
		return nil, errors.New("the Volume was created empty and has never been mounted; " +
			"delete the Volume and the pod to restore it")
	}
	s, err := v.findSource(ctx)
	if err != nil {
		return nil, err
	}
	from := &provision.Backup{Snapshot: s, Name: v.binding.Name(),
		Lazy: func(ctx context.Context) (*provision.Lazy, error) { return v.lazySettings(ctx, s) },
		OnUnpinned: func(err error) error {
			v.cfg.Logger.Warn("cannot pin the snapshot; do not delete it until the restore completes", "err", err)
			return nil
		}}
	if v.spec.Bucket.AcceptDataLoss {
		from.OnDataLoss = func(loss *restore.DataLossError) { v.reportDataLoss(ctx, loss) }
	}
	v.cfg.Logger.Info("restoring volume", "volume", v.binding.Name(), "from", v.spec.Bucket.From, "blocks", s.Blocks)
	defer v.logProgress(ctx, s)()
	return s, provision.Run(ctx, from, &destination{Volume: v, from: s, keys: keys})
}

// RestoredLazily reports whether this process has restored the volume without its content.
func (v *Volume) RestoredLazily() bool { return v.lazy }

// Source returns the snapshot that the volume's "from" setting names, and reports a failure as an
// event.
func (v *Volume) Source(ctx context.Context) (*restore.Snapshot, error) {
	s, err := v.findSource(ctx)
	if err != nil {
		return nil, v.restoreFailed(ctx, err)
	}
	return s, nil
}

// existing returns the tenant's volume that now has a name.
func (v *Volume) existing(ctx context.Context, name string) (v1alpha1.Volume, error) {
	o, err := v.cfg.Objects.Get(ctx, name)
	if err != nil && v.cfg.Events != nil { // a sidecar may read only its own Volumes
		return v.cfg.Events.SourceVolume(ctx, v.binding.Name(), name)
	}
	return o, err
}

func (v *Volume) findSource(ctx context.Context) (*restore.Snapshot, error) {
	from, err := spec.ParseFrom(v.spec.Bucket.From)
	if err = cmp.Or(v.backup.Unavailable(), err); err != nil {
		return nil, err
	}
	var known []inventory.Volume
	if from.Volume != "" {
		if o, err := v.existing(ctx, from.Volume); err == nil {
			known = append(known, backup.InventoryEntry(o))
		}
	}
	inv := v.backup.Inventory()
	lookUp := inv.Key
	inv.Key = func(ctx context.Context, of inventory.Volume, wrapped [][]byte) (key []byte, err error) {
		if key, err = lookUp(ctx, of, wrapped); err == nil {
			v.sourceKeys[of.ID] = key
		}
		return key, err
	}
	s, err := resolve.From(ctx, inv, v.binding.BucketName(), from, known...)
	if err == nil && s.Size > v.spec.Size {
		return nil, fmt.Errorf("the snapshot is larger than the volume: set %s to at least %dMi",
			v.spec.Setting(spec.AttrSize), (s.Size+1<<20-1)>>20)
	}
	return s, err
}
