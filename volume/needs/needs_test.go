package needs_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/needs"
)

var monday = needs.Member{Group: "monday", VolumeID: "id", VolumeName: "data", Number: 7}

func covers(from needs.Objects, namespace string) bool {
	for _, need := range needs.Derive(from).Snapshots {
		if need.Covers(namespace, monday) {
			return true
		}
	}
	return false
}

func TestARestoreNeedsTheSnapshotThatItNames(t *testing.T) {
	for from, want := range map[string]bool{
		"@monday": true, "data@monday": true, "data@7": true, "id@7": true,
		"@tuesday": false, "data@8": false, "other@7": false,
		"": false, "data": false, "@latest": false, "@2026-03-01T14:05:00Z": false,
	} {
		o := volume.NewObject("shop", "restored", "backed", 1<<30, 1)
		o.Spec.From = from
		objects := needs.Objects{Volumes: []*v1alpha1.VolumeObject{o}}
		require.Equal(t, want, covers(objects, "shop"), from)
		require.False(t, covers(objects, "staging"), from)

		o.Status.Phase, o.Status.RestoredFrom = v1alpha1.VolumeReady, from
		require.False(t, covers(objects, "shop"), "%s was restored in full", from)
		o.Status.Cold.Bucket = "s3://b"
		require.Equal(t, want, covers(objects, "shop"), "%s is restored lazily", from)
		o.Status.Independent = true
		require.False(t, covers(objects, "shop"), from)
	}
}

func TestADeletedVolumeNeedsItsSourceUntilThePurge(t *testing.T) {
	o := volume.NewObject("shop", "clone", "backed", 1<<30, 1)
	o.Status.Source = v1alpha1.SourceStatus{ID: "id", Number: 7}
	for _, purge := range []bool{false, true} {
		objects := needs.Objects{Tombstones: []volume.Tombstone{{Volume: o, Purge: purge}}}
		_, keepsKey := needs.Derive(objects).Key("id")
		require.Equal(t, !purge, keepsKey)
		require.Equal(t, !purge, covers(objects, "shop"))
	}
}

func TestASnapshotNeedsTheKeysOfItsVolumes(t *testing.T) {
	s := v1alpha1.Snapshot{Status: v1alpha1.SnapshotStatus{Volumes: []v1alpha1.SnapshotVolume{{ID: "id"}}}}
	set := needs.Derive(needs.Objects{Snapshots: []v1alpha1.Snapshot{s}})
	for id, want := range map[string]bool{"id": true, "other": false} {
		_, needed := set.Key(id)
		require.Equal(t, want, needed, id)
	}
}
