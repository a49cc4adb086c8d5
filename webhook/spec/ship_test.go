package spec_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/webhook/spec"
)

func TestShip(t *testing.T) {
	for times, why := range map[[2]string]string{
		{"0s"}: "out of range", {"5"}: "not a duration", {"2h"}: "out of range", {"", "1h"}: "without spec.ship",
		{"5s", "1s"}: "from 1m",
	} {
		_, problems := spec.NewClass("c", v1alpha1.VolumeClassSpec{Ship: times[0], ShipKeep: times[1]})
		require.Contains(t, fmt.Sprint(problems), why)
	}
	class, problems := spec.NewClass("c", v1alpha1.VolumeClassSpec{Ship: "5s", ShipKeep: "1h", DefaultSize: "1Gi"})
	require.Empty(t, problems)
	s, _ := spec.Parse(map[string]string{spec.KeyVolumes: "data"}, spec.Classes{"c": class}, "c")
	v, err := spec.ParseVolumeFlag(s.Volumes[0].Flag())
	require.NoError(t, err)
	require.Equal(t, []time.Duration{5 * time.Second, time.Hour}, []time.Duration{v.Ship, v.ShipKeep})
}
