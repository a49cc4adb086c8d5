package provision_test

import (
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	mrand "math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/internal/replication/replicationtest"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/provision"
	"github.com/remora-storage/remora/tiering/restore"
	"github.com/remora-storage/remora/tiering/snapshot"
	"github.com/remora-storage/remora/tiering/upload"
)

// newSource returns an encrypted volume with one snapshot in an in-memory bucket.
func newSource(t *testing.T) *catalogue.Client {
	// The seed determines whether the volume is encrypted.
	h := replicationtest.NewMemHistory(t, mrand.New(mrand.NewPCG(1, 61)))
	t.Cleanup(h.Stop)
	for range 20 {
		h.Step()
	}
	keys, err := seal.New(h.Key(), "tenant")
	require.NoError(t, err)
	keys.SaltsFrom(func(i record.Incarnation) ([]byte, error) {
		b, _, err := h.Group().Store().Get(meta.SaltKey(uint32(i)))
		return b[8:], err
	})
	cfg := upload.Config{Bucket: bucket.New(faulty.New(), bucket.Config{}), Volume: "uid", Name: "tenant/old",
		Keys: keys, FS: h.FS(), Dir: h.ReplicaDir(), Store: h.Group().Store().Exporter, Rand: rand.Reader, Now: time.Now,
		Logger: slog.New(slog.DiscardHandler)}
	_, err = snapshot.Create(t.Context(), cfg, h.Group(), func(context.Context) error { return h.Sync() })
	require.NoError(t, err)
	source := cfg.Catalogue()
	source.Keys, err = seal.New(h.Key(), "tenant")
	require.NoError(t, err)
	return source
}

var errInjected = errors.New("injected failure")

// destination records the calls that it receives, and fails the call named by failAt.
type destination struct {
	dir, failAt string
	calls       []string
}

func (d *destination) call(name string) error {
	d.calls = append(d.calls, name)
	if name == d.failAt {
		return errInjected
	}
	return nil
}

func (d *destination) Check(context.Context) error { return d.call("Check") }

func (d *destination) Begin(context.Context) (provision.PendingVolume, error) {
	return d, d.call("Begin")
}

func (d *destination) Place(context.Context, bool) (provision.Target, error) {
	keys, err := seal.New(make([]byte, seal.KeySize), "tenant")
	return provision.Target{FS: disk.OS, Disks: d.dir, Tenant: "tenant", Volume: "new", UID: "new-uid",
		Group: 1, Keys: keys, Rand: rand.Reader, Logger: slog.New(slog.DiscardHandler)}, errors.Join(err, d.call("Place"))
}

func (d *destination) Commit(context.Context, provision.Replica) error {
	return d.call("Commit")
}

func (d *destination) End(committed bool) error {
	if committed {
		return d.call("End committed")
	}
	return d.call("End")
}

// TestRunFailsAtEachStep checks which steps run after a failure, whether the error reports an
// unfinished restore, and that the temporary pin is always released.
func TestRunFailsAtEachStep(t *testing.T) {
	source := newSource(t)
	all := []string{"Check", "Begin", "Place", "Commit", "End committed"}
	for _, c := range []struct {
		failAt     string
		calls      []string
		unfinished bool
	}{
		{"", all, false},
		{"Check", all[:1], false},
		{"Begin", all[:2], false},
		{"Place", []string{"Check", "Begin", "Place", "End"}, true},
		{"Commit", []string{"Check", "Begin", "Place", "Commit", "End"}, true},
		{"End committed", all, false},
	} {
		d := &destination{dir: t.TempDir(), failAt: c.failAt}
		err := provision.Run(t.Context(), backupOf(t, source), d)
		require.Equal(t, c.calls, d.calls, "%s: %v", c.failAt, err)
		if c.failAt == "" {
			require.NoError(t, err)
		} else {
			require.ErrorIs(t, err, errInjected)
		}
		require.Equal(t, c.unfinished, errors.As(err, new(*provision.UnfinishedError)), c.failAt)
		catalog, err := source.Catalogue(t.Context())
		require.NoError(t, err)
		require.Empty(t, catalog.Find(1).PinsAt(time.Now()), c.failAt)
	}
}

func backupOf(t *testing.T, source *catalogue.Client) *provision.Backup {
	s, err := restore.Find(t.Context(), source, 1)
	require.NoError(t, err)
	return &provision.Backup{Snapshot: s, Name: "new"}
}

// TestADeletedSnapshotEndsTheRestore checks that OnUnpinned cannot make the restore continue.
func TestADeletedSnapshotEndsTheRestore(t *testing.T) {
	source, d := newSource(t), &destination{dir: t.TempDir()}
	from := backupOf(t, source)
	from.OnUnpinned = func(error) error { return nil }
	require.NoError(t, source.Delete(t.Context(), 1, false))
	require.ErrorIs(t, provision.Run(t.Context(), from, d), catalogue.ErrNoSnapshot)
	require.Equal(t, []string{"Check"}, d.calls)
}
