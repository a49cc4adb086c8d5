package ledger

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/golden"
)

func samples() golden.Samples {
	o := &v1alpha1.VolumeObject{Namespace: "shop", Name: "data-db-0", UID: "u1"}
	o.Set(v1alpha1.Volume{Generation: 7, Class: "replicated", Size: 1 << 30, Phase: v1alpha1.VolumeReady, Epoch: 256,
		Incarnation: 256, OwnerPod: "db-0", OwnerUID: "p1", OwnerNode: "n1",
		Members: []v1alpha1.Member{{Replica: "00000000000000a1", Node: "n1", Disk: "disk-0", Role: v1alpha1.RoleVoter}}})
	grant := Grant{Pod: "p1", Used: 3, Last: 256}
	return golden.Samples{
		"grant":  grant,
		"owned":  Record{Object: o, Grant: grant},
		"purged": Record{Object: o, Disk: "disk-1", Gone: true, Retired: true, Deleted: true, Purged: true},
	}
}

func TestGoldenMessages(t *testing.T) {
	want := samples().Encode(t)
	golden.Check(t, want)

	l := open(t, t.TempDir(), nil)
	owned := samples()["owned"].(Record)
	require.NoError(t, l.UpdateRecord(owned.Object, func(r *Record) error { *r = owned; return nil }))
	file, err := os.ReadFile(filepath.Join(l.cfg.Dir, "shop.u1.json"))
	require.NoError(t, err)
	require.Equal(t, want["owned"]+"\n", string(file))
}

func openWith(t *testing.T, file []byte) *Ledger {
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "shop.u1.json"), file, 0o600))
	return open(t, dir, nil)
}

func TestReleasedMessages(t *testing.T) {
	released := golden.Released(t)
	samples().CheckDecoding(t, released)
	l := openWith(t, []byte(released["owned"]))
	v, err := l.takeEpoch(t, l.record(t))
	require.NoError(t, err)
	require.EqualValues(t, 4, v.Epoch, "the released grant continues without the API server")
	_, found := openWith(t, []byte(released["purged"])).Find("shop", "data-db-0")
	require.False(t, found)
}

func FuzzRecord(f *testing.F) {
	golden.Seed(f)
	f.Fuzz(func(t *testing.T, file []byte) {
		for _, r := range openWith(t, file).All() {
			require.Equal(t, r.Object.Status.Epoch, r.Volume(false).Epoch)
			require.Equal(t, r.Object.ID(), r.Volume(true).UID)
		}
	})
}
