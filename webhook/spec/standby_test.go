package spec_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"sigs.k8s.io/yaml"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/webhook/spec"
)

func TestStandbyReachesTheSidecar(t *testing.T) {
	for policy, want := range map[*v1alpha1.StandbyPolicy]spec.Standby{
		nil: {}, {Warm: true}: {Enabled: true}, {Lease: "10s"}: {Enabled: true, Lease: 10 * time.Second},
	} {
		class, problems := spec.NewClass("c", v1alpha1.VolumeClassSpec{Ship: "5s", DefaultSize: "1Gi", Standby: policy})
		require.Empty(t, problems)
		s, _ := spec.Parse(map[string]string{spec.KeyVolumes: "data"}, spec.Classes{"c": class}, "c")
		v, err := spec.ParseVolumeFlag(s.Volumes[0].Flag())
		require.NoError(t, err)
		require.Equal(t, want, v.Standby)
	}
}

func TestInvalidStandby(t *testing.T) {
	for settings, why := range map[string]string{
		`{standby: {}}`:                                     "needs spec.ship",
		`{ship: 5s, standby: {lease: 9s}}`:                  "from 10s to 1h",
		`{ship: 5s, standby: {lease: 61m}}`:                 "from 10s to 1h",
		`{ship: 5s, standby: {lease: "60"}}`:                "from 10s to 1h",
		`{ship: 5s, standby: {warm: true}, evictAfter: 1h}`: "remove warm",
		`{ship: 5s, standby: {}, bucket: {local: true}}`:    "would be lost with this cluster",
	} {
		var class v1alpha1.VolumeClassSpec
		require.NoError(t, yaml.UnmarshalStrict([]byte(settings), &class))
		_, problems := spec.NewClass("c", class)
		require.Contains(t, fmt.Sprint(problems), why, settings)
	}
}
