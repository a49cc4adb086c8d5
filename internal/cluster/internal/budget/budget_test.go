package budget

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/webhook/spec"
)

const gib = 1 << 30

func TestBudgetOfANamespace(t *testing.T) {
	of := func(annotations map[string]string) (int64, error) {
		return Defaults{Volumes: 5}.Of(&corev1.Namespace{Name: "shop", Annotations: annotations})
	}
	got, err := of(nil)
	require.NoError(t, err)
	require.EqualValues(t, 5, got)
	for text, want := range map[string]int64{"2Gi": 2 * gib, "1T": 1e12, "none": 0} {
		got, err := of(map[string]string{v1alpha1.AnnotationBudget: text})
		require.NoError(t, err)
		require.Equal(t, want, got)
	}
	for _, text := range []string{"", "0", "-1Gi", "100", "100m", "10GB", "9Ei", "1e30"} {
		_, err := of(map[string]string{v1alpha1.AnnotationBudget: text})
		require.ErrorContains(t, err, `remora.dev/budget: "`+text+`": allowed is`)
	}
}

func TestAReservationCountsUntilItsVolumeDoes(t *testing.T) {
	now, stored := time.Unix(1e9, 0), &corev1.ConfigMap{}
	open := func(after time.Duration, volumes ...*v1alpha1.VolumeObject) *Account {
		a := NewAccount("shop", 10*gib, stored, now.Add(after))
		for _, o := range volumes {
			a.Add(o)
		}
		return a
	}
	first := open(0)
	require.NoError(t, first.Reserve(map[string]int64{"a": 6 * gib}))
	stored = first.Reservations()
	require.ErrorContains(t, open(0).Reserve(map[string]int64{"b": 5 * gib}), "use 6Gi of its budget of 10Gi")
	require.NoError(t, open(0).Reserve(map[string]int64{"a": 10 * gib}), "a retry is not counted twice")
	require.NoError(t, open(Lifetime).Reserve(map[string]int64{"b": 5 * gib}))
	require.False(t, open(Lifetime/2).Holds("a", 6*gib))

	require.EqualValues(t, 6*gib, open(0, volume.NewObject("shop", "a", "c", gib, 3)).Used(), "it has not grown yet")
	grown := open(0, volume.NewObject("shop", "a", "c", 6*gib, 3))
	require.EqualValues(t, 6*gib, grown.Used())
	require.Empty(t, grown.Reservations().Data)
	require.Error(t, grown.Reserve(map[string]int64{"b": 3 * gib, "c": 2 * gib}))
	require.Empty(t, grown.Reservations().Data, "the volumes of a pod are admitted together")
}

func TestHugeVolumesDoNotOverflow(t *testing.T) {
	a := NewAccount("shop", gib, &corev1.ConfigMap{}, time.Now())
	for _, name := range "abcdefghijklmnop" {
		a.Add(volume.NewObject("shop", string(name), "c", spec.MaxSize, 1))
		require.Error(t, a.Reserve(map[string]int64{"z": 1}))
	}
}
