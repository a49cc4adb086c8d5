package volume

import "github.com/remora-storage/remora/api/v1alpha1"

// NeedsBackup reports whether a volume has data of its own that this site can snapshot. That excludes
// volumes that were never mounted, read-only views of snapshots, standbys and deleted volumes.
func NeedsBackup(o *v1alpha1.VolumeObject) bool {
	return o.Status.Phase == v1alpha1.VolumeReady && o.DeletionTimestamp == nil && !o.Spec.ReadOnly &&
		o.Status.HandedOverTo == "" && !ActivityOf(o).Is(Inactive|AwaitingData)
}
