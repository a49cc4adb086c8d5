package main

import (
	"bytes"
	"crypto/rand"
	"encoding/hex"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/internal/longtest"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
)

func isDerived(key string) bool {
	return strings.HasSuffix(key, "/catalogue") || strings.Contains(key, "key/") || strings.HasPrefix(key, "inventory/")
}

// TestLossOfEachObject deletes each object in turn, and corrupts each derived one. verify must fail
// exactly when a restore does, and following its advice must make it pass. If the object was
// derived, every restore must then work as before.
func TestLossOfEachObject(t *testing.T) {
	longtest.Skip(t)
	b := newBackups(t)
	snapshots, reset := b.catalogue().Snapshots, b.save()
	want := b.restores(snapshots)
	require.Len(t, want, len(snapshots)+len(b.pointsInTime)+3)
	check := func(key string) {
		defer reset()
		got := b.restores(snapshots)
		_, advice := b.run("bucket", "verify", backedVolume)
		require.Equal(t, len(got) < len(want), advice != nil, "%s: %d of %d restores work; verify: %v",
			key, len(got), len(want), advice)
		require.Subset(t, want, got, "%s: a restore returns other data", key)
		if advice != nil {
			require.Equal(t, isDerived(key), !strings.Contains(advice.Error(), "delete"), "%s: %v", key, advice)
			b.follow(advice)
		}
		b.succeeds("bucket", "repair", backedVolume)
		require.NotContains(t, b.succeeds("bucket", "verify", backedVolume), "warning", key)
		if isDerived(key) {
			b.succeeds("bucket", "gc", backedVolume, "--now")
			require.Equal(t, want, b.restores(snapshots), key)
		}
	}
	for _, key := range b.end.Keys() {
		corrupt := bytes.Clone(b.end.Object(key))
		require.NoError(t, b.end.Delete(t.Context(), key))
		if check(key); isDerived(key) {
			corrupt[len(corrupt)-20] ^= 1
			b.replace(key, corrupt)
			check(key)
		}
	}
}

// TestRepairWhileTheVolumeRuns deletes all derived objects at once and checks that uploads continue
// after the repair.
func TestRepairWhileTheVolumeRuns(t *testing.T) {
	longtest.Skip(t)
	b := newBackups(t)
	for _, key := range []string{"v/uid/catalogue", pack.PointerKey(b.cfg.Keys)} {
		require.NoError(t, b.end.Delete(t.Context(), key))
	}
	before := b.end.Keys()
	for _, command := range [][]string{{"snapshot", "list"}, {"bucket", "gc"}, {"restore", "--to", "copy-0"}} {
		b.fails("catalogue v/uid/catalogue", append(command, backedVolume)...)
	}
	require.Contains(t, b.succeeds("bucket", "repair", backedVolume, "--dry-run"), "would repair v/uid/catalogue")
	b.fails("correct the name", "bucket", "repair", "tenant.other")
	require.Equal(t, before, b.end.Keys())

	b.succeeds("bucket", "repair", backedVolume)
	b.fails("remora bucket repair "+backedVolume+" --hold 0", "snapshot", "delete", backedVolume+"@1")
	b.fails("remora bucket repair "+backedVolume+" --hold 0", "snapshot", "delete", backedVolume+"@1", "--force")
	b.succeeds("bucket", "repair", backedVolume, "--hold", "0")
	b.succeeds("snapshot", "delete", backedVolume+"@1")
	b.fails("it belongs to a snapshot group", "snapshot", "delete", backedVolume+"@2")

	// Ship more segments than the shipper had reserved names for.
	for range 30 {
		require.NoError(t, b.shipper.Flush(t.Context()))
	}
	b.ship()
	require.Zero(t, b.shipper.Status().Gaps)
	require.Less(t, b.store("last", false).Sent, int64(20<<10), "the snapshot must reuse the existing packs")
	b.succeeds("bucket", "gc", backedVolume, "--now")
	b.succeeds("bucket", "verify", backedVolume)
	require.Len(t, b.restores(nil), len(b.pointsInTime)+3)
}

func TestRepairOfAnOutdatedCatalogue(t *testing.T) {
	b := &backups{bucketFixture: newBucketFixture(t)}
	b.addFile(20 << 10)
	b.store("first", false)
	require.NoError(t, b.cfg.Catalogue().PinForever(t.Context(), 1, "id", "copy-0"))
	old := b.end.Object("v/uid/catalogue")
	b.addFile(20 << 10)
	b.store("second", false)
	b.replace("v/uid/catalogue", old)

	b.fails("remora bucket repair", "snapshot", "delete", backedVolume+"@1", "--force")
	_, advice := b.run("bucket", "verify", backedVolume)
	b.follow(advice)
	require.Contains(t, b.succeeds("bucket", "verify", backedVolume), "@2: ok")
	require.Equal(t, "id", b.catalogue().Find(1).Pins[0].ID)
}

// TestManifestIsPutBackAfterARepair loses a manifest together with the catalog. The repair must keep
// the snapshot's packs for the hold, and a second one must find the manifest that was put back.
func TestManifestIsPutBackAfterARepair(t *testing.T) {
	const key = "v/uid/snapshot/1"
	for name, lose := range map[string]func(b *backups){
		"missing": func(b *backups) { require.NoError(t, b.end.Delete(t.Context(), key)) },
		"corrupt": func(b *backups) { b.replace(key, []byte("corrupt")) },
	} {
		b := withOneFile(t, 20<<10)
		require.NoError(t, b.history.Volume().Fallocate(&cachefs.Caller{}, meta.Root+1,
			cachefs.FallocPunchHole|cachefs.FallocKeepSize, 0, 20<<10))
		b.addFile(20 << 10)
		b.store("second", false)
		manifest := b.end.Object(key)
		lose(b)
		require.NoError(t, b.end.Delete(t.Context(), "v/uid/catalogue"))

		out := b.succeeds("bucket", "repair", backedVolume)
		if name == "missing" {
			require.Contains(t, out, "snapshots [1] have packs but no manifest")
			require.Greater(t, time.Until(b.catalogue().Garbage[0].Since), 6*24*time.Hour)
		}
		b.replace(key, manifest)
		_, advice := b.run("bucket", "verify", backedVolume)
		b.follow(advice)
		require.Equal(t, "first", b.catalogue().Find(1).Name, name)
		b.succeeds("bucket", "gc", backedVolume, "--now")
		require.Contains(t, b.succeeds("bucket", "verify", backedVolume), "@1: ok", name)
	}
}

func TestTheNewestManifestIsPutBackAfterARepair(t *testing.T) {
	const key = "v/uid/snapshot/2"
	b := withOneFile(t, 20<<10)
	b.addFile(20 << 10)
	b.store("second", false)
	manifest := b.end.Object(key)
	require.NoError(t, b.end.Delete(t.Context(), key))
	require.NoError(t, b.end.Delete(t.Context(), "v/uid/catalogue"))
	require.Contains(t, b.succeeds("bucket", "repair", backedVolume), "snapshot 2 has packs but no manifest")

	b.replace(key, manifest)
	b.succeeds("bucket", "repair", backedVolume)
	b.addFile(20 << 10)
	b.store("third", false)
	b.succeeds("bucket", "gc", backedVolume, "--now")
	require.Contains(t, b.succeeds("bucket", "verify", backedVolume), "@2: ok")
}

// TestRepairOfOlderManifests rebuilds a catalog from manifests of an older release, which lack the
// fields that duplicate the catalog.
func TestRepairOfOlderManifests(t *testing.T) {
	b := newBackups(t)
	want := b.restores(nil)
	for _, s := range b.catalogue().Snapshots {
		m, err := b.cfg.Catalogue().Manifest(t.Context(), s.Number)
		require.NoError(t, err)
		m.Volume, m.Name, m.Automatic = "", "", false
		content, err := m.Seal(b.cfg.Volume.Manifest(s.Number), b.cfg.Keys, rand.Reader)
		require.NoError(t, err)
		b.replace(b.cfg.Volume.Manifest(s.Number), content)
	}
	require.NoError(t, b.end.Delete(t.Context(), "v/uid/catalogue"))
	b.succeeds("bucket", "repair", backedVolume)
	require.Equal(t, want, b.restores(nil))
	require.Equal(t, "monday", b.catalogue().Find(2).Name)
}

// TestRepairKeepsPacksOfUnreadableManifests checks that repair keeps the packs of an unreadable
// manifest, because the manifest may still be recovered from a backup.
func TestRepairKeepsPacksOfUnreadableManifests(t *testing.T) {
	b := &backups{bucketFixture: newBucketFixture(t)}
	for range 3 {
		b.addFile(20 << 10)
		b.store("", false)
	}
	b.replace("v/uid/snapshot/1", []byte("corrupt"))
	require.NoError(t, b.end.Delete(t.Context(), "v/uid/snapshot/3"))
	before := b.end.Keys()
	require.NoError(t, b.end.Delete(t.Context(), "v/uid/catalogue"))
	b.succeeds("bucket", "repair", backedVolume)
	b.succeeds("bucket", "gc", backedVolume, "--now")
	require.Equal(t, before, b.end.Keys())
	require.Zero(t, b.store("", false).Sent, "the snapshot must reuse the packs of @3")
}

func TestRepairRefusesAWrongKeyOrPrefix(t *testing.T) {
	b := newBucketFixture(t)
	b.fails("check the bucket's URL and its prefix", "bucket", "repair", backedVolume)
	b.create()
	require.NoError(t, os.WriteFile(b.flags[5], []byte(hex.EncodeToString(make([]byte, 32))), 0o600))
	for range 2 { // first with a catalog, then without
		before := b.end.Object("v/uid/catalogue")
		_, err := b.run("bucket", "repair", backedVolume, "--id=uid")
		require.ErrorIs(t, err, pack.ErrWrongKey)
		require.Equal(t, before, b.end.Object("v/uid/catalogue"))
		require.NoError(t, b.end.Delete(t.Context(), "v/uid/catalogue"))
	}
}

// TestEmptyAFullBucket deletes all snapshots from a bucket that rejects every write until its last
// pack is gone.
func TestEmptyAFullBucket(t *testing.T) {
	b := &backups{bucketFixture: newBucketFixture(t)}
	for range 3 {
		b.addFile(100 << 10)
		b.store("", false)
	}
	b.addFile(100 << 10)
	b.end.Fail(faulty.Faults{Quota: b.end.Size() + 50<<10})
	_, err := b.tryStore(b.cfg)
	require.Error(t, err)
	b.end.Fail(faulty.Faults{Quota: 10 << 10})

	require.Contains(t, b.succeeds("snapshot", "delete", backedVolume+"@4", "--abort"), "stays listed")
	require.Less(t, b.end.Size(), int64(350<<10))
	for _, n := range []string{"@1", "@2"} {
		require.Contains(t, b.succeeds("snapshot", "delete", backedVolume+n), "stays listed")
		b.succeeds("bucket", "gc", backedVolume, "--now")
		b.succeeds("bucket", "verify", backedVolume+"@3")
	}
	b.succeeds("snapshot", "delete", backedVolume+"@3")
	b.succeeds("snapshot", "delete", backedVolume+"@4", "--abort")
	require.Empty(t, b.catalogue().Snapshots)
	require.False(t, slices.ContainsFunc(b.end.Keys(), func(key string) bool { return !isDerived(key) }))
}

// TestUploadDoesNotBuildOnAHalfDeletedSnapshot checks that an upload does not reuse the packs of a
// snapshot whose manifest is already deleted, because those packs are deleted next.
func TestUploadDoesNotBuildOnAHalfDeletedSnapshot(t *testing.T) {
	b := &backups{bucketFixture: newBucketFixture(t)}
	b.addFile(100 << 10)
	b.store("", false)
	require.NoError(t, b.end.Delete(t.Context(), "v/uid/snapshot/1"))
	b.store("", false)
	require.NoError(t, b.end.Delete(t.Context(), "v/uid/pack/1-0"))
	b.succeeds("bucket", "verify", backedVolume+"@2")
}

// TestUploadCollectsGarbageInAFullBucket checks that a failing upload collects garbage itself,
// because a cluster has no garbage collection command.
func TestUploadCollectsGarbageInAFullBucket(t *testing.T) {
	b := &backups{bucketFixture: newBucketFixture(t)}
	b.addFile(100 << 10)
	b.store("", false)
	require.NoError(t, b.cfg.Catalogue().Delete(t.Context(), 1, false))
	b.end.Fail(faulty.Faults{Quota: b.end.Size() - 1})
	_, err := b.tryStore(b.cfg)
	require.Error(t, err)
	swept, err := b.cfg.Catalogue().Sweep(t.Context(), catalogue.SweepOptions{Now: true, DryRun: true})
	require.NoError(t, err)
	require.Zero(t, swept.Objects)
}
