package ledger

import (
	"errors"
	"log/slog"
	"math/rand/v2"
	"os"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/authority"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/volumetest"
)

func open(t *testing.T, dir string, api API) *Ledger {
	l, err := Open(Config{Node: "n1", Dir: dir, API: api, Changed: func() {}, Logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	return l
}

func granted(t *testing.T) (*Ledger, *volumetest.API) {
	api := &volumetest.API{Object: volumetest.Ready("db-0", "n1", "n2", "n3")}
	l := open(t, t.TempDir(), api)
	require.NoError(t, l.Granted(t.Context(), api.Object))
	return l, api
}

func (l *Ledger) record(t *testing.T) Record {
	r, err := l.Read(t.Context(), "shop", "data-db-0")
	require.NoError(t, err)
	return r
}

// takeEpoch takes the next epoch, as a starting sidecar does.
func (l *Ledger) takeEpoch(t *testing.T, r Record) (v1alpha1.Volume, error) {
	v := r.Volume(true)
	volume.NextEpoch(&v, 0)
	return l.Update(t.Context(), r, v, volume.Server{Node: "n1", Disk: "disk-0", Owner: true})
}

func TestAGrantNeedsNoAPIServer(t *testing.T) {
	l, api := granted(t)
	api.Away = errors.New("API server unavailable")
	for want := 1; want <= volume.Grant; want++ {
		l = open(t, l.cfg.Dir, api)
		v, err := l.takeEpoch(t, l.record(t))
		require.NoError(t, err)
		require.EqualValues(t, want, v.Epoch)
	}
	_, err := l.takeEpoch(t, l.record(t))
	require.ErrorIs(t, err, api.Away)
	api.Away = nil
	for range 3 {
		_, err := l.takeEpoch(t, l.record(t))
		require.NoError(t, err)
	}
	require.Equal(t, 1, api.Writes)
}

func TestNoEpochTwice(t *testing.T) {
	l, api := granted(t)
	random, given := rand.New(rand.NewPCG(1, 2)), map[uint64]bool{}
	backup := api.Object
	for step := range 200 {
		switch random.IntN(8) {
		case 0: // the plugin restarts
			l = open(t, l.cfg.Dir, api)
		case 1: // the plugin restarts and has lost its records
			l = open(t, t.TempDir(), api)
		case 2: // another pod acquires the volume
			require.NoError(t, l.Granted(t.Context(), api.Change(func(v *v1alpha1.Volume) {
				v.OwnerUID = strconv.Itoa(step)
				volume.AdvanceEpoch(v, volume.Grant)
			})))
		case 3: // etcd is restored from a backup
			api.Object = backup
			require.NoError(t, l.Observe(t.Context(), backup))
			backup = api.Object
		case 4: // writes to the disk fail
			require.NoError(t, os.RemoveAll(l.cfg.Dir))
		}
		read := l.record(t)
		for rival := range 1 + random.IntN(2) {
			v, err := l.takeEpoch(t, read)
			if rival > 0 && errors.Is(err, authority.ErrConflict) {
				continue
			}
			require.NoError(t, err)
			require.False(t, given[v.Epoch], "step %d: epoch %d was issued twice", step, v.Epoch)
			require.EqualValues(t, v.Epoch, v.Incarnation)
			require.LessOrEqual(t, v.Epoch, api.Object.Status.Epoch)
			given[v.Epoch] = true
		}
	}
}

func TestRolledBackVolumeIsRepaired(t *testing.T) {
	l, api := granted(t)
	id, backup := volumetest.Replica, api.Object
	exchanged := api.Change(func(v *v1alpha1.Volume) {
		volume.Replace(v, "n3", "n4", false)
		volume.Join(v, v1alpha1.Member{Replica: id("n4"), Node: "n4", Disk: "disk-0"})
		volume.Announce(v, 77, []string{id("n1"), id("n2"), id("n4")}, nil)
	})
	exchanged.Annotations = map[string]string{v1alpha1.AnnotationBucketClass: "backed"}
	require.NoError(t, l.Observe(t.Context(), exchanged))
	require.NoError(t, l.Observe(t.Context(), backup))
	require.Equal(t, 1, api.Writes, "a late watch event is not treated as an etcd restore")

	api.Object = backup
	// Other clients update the restored object before this node sees it.
	for range 5 {
		api.Change(func(v *v1alpha1.Volume) { v.OwnerUID = "of-the-backup" })
	}
	l = open(t, l.cfg.Dir, api)
	require.NoError(t, l.Listed(t.Context(), []v1alpha1.VolumeObject{*api.Object}))
	require.Equal(t, exchanged.Status.Members, l.record(t).Object.Status.Members, "the rollback must not drop a voter")
	require.Equal(t, exchanged.Status.Members, api.Object.Status.Members)
	require.Equal(t, "of-the-backup", api.Object.Status.OwnerUID)
	require.Equal(t, exchanged.Annotations, api.Object.Annotations, "a purge would drop the key of the volume's snapshots")

	api.Change(func(v *v1alpha1.Volume) { volume.AcceptLoss(v, v.Members[0]) })
	api.Object.Status.AcceptedLosses++
	require.NoError(t, l.Observe(t.Context(), api.Object))
	require.Len(t, api.Object.Status.Members, 1, "an accepted loss is not treated as an etcd restore")
}

func TestARolledBackExpansionIsRepaired(t *testing.T) {
	l, api := granted(t)
	backup, grown := api.Object, api.Object.DeepCopy()
	grown.Spec.Size, grown.ResourceVersion = 2*backup.Spec.Size, "grown"
	require.NoError(t, l.Observe(t.Context(), grown))
	require.NoError(t, l.Listed(t.Context(), []v1alpha1.VolumeObject{*backup}))
	require.Equal(t, grown.Spec.Size, api.Object.Spec.Size)
}

func TestAnotherNodesProposalIsIgnored(t *testing.T) {
	api := &volumetest.API{Object: volumetest.Ready("db-0", "n2", "n1")}
	l := open(t, t.TempDir(), api)
	api.Object.Status.ProposedBy = "n2"
	require.NoError(t, l.Observe(t.Context(), api.Object))
	require.NoError(t, l.Refresh(t.Context(), "shop", "data-db-0"))
	require.Empty(t, l.All())
	api.Object.Status.ProposedBy = ""
	require.NoError(t, l.Observe(t.Context(), api.Object))
	require.Len(t, l.All(), 1)
}
