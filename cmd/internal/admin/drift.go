package admin

import (
	"context"
	"slices"

	"k8s.io/apimachinery/pkg/types"

	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/cluster/controller/settings"
	"github.com/remora-storage/remora/internal/cluster/diagnosis"
)

// Drifts returns the differences between the volumes of a State and their classes.
func (c *Cluster) Drifts(ctx context.Context, s *rules.State) ([]settings.Drift, error) {
	linked, err := diagnosis.ReadClaims(ctx, &pager{Reader: c.Objects}, s)
	if err != nil {
		return nil, err
	}
	return settings.Drifts(&settings.State{State: linked}), nil
}

// driftByVolume returns the settings that are not in effect, by the UID of their Volume. It is empty if the user may
// not read the cluster's state.
func (c *Cluster) driftByVolume(ctx context.Context, s *rules.State) map[types.UID][]string {
	byObject, byVolume := map[types.UID][]settings.Drift{}, map[types.UID][]string{}
	if s == nil {
		return nil
	}
	all, _ := c.Drifts(ctx, s) // the status is useful without them
	for _, d := range all {
		byObject[d.Object.GetUID()] = append(byObject[d.Object.GetUID()], d)
	}
	for _, o := range s.Volumes {
		own := slices.Clone(byObject[o.UID])
		for _, pod := range s.Users(o) {
			own = append(own, slices.DeleteFunc(slices.Clone(byObject[pod.UID]), func(d settings.Drift) bool { return d.Class != o.Spec.Class })...)
		}
		for _, d := range own {
			if !slices.Contains(byVolume[o.UID], d.Setting) {
				byVolume[o.UID] = append(byVolume[o.UID], d.Setting)
			}
		}
	}
	return byVolume
}
