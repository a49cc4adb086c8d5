package controller

import (
	"context"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/claims"
	"github.com/remora-storage/remora/internal/cluster/controller/reader"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/cluster/controller/settings"
	"github.com/remora-storage/remora/webhook/spec"
)

// checkSettings returns the events about settings that are not in effect, if a check is due.
func (c *controller) checkSettings(ctx context.Context, cached client.Reader, s *claims.State) []rules.Action {
	if !c.settings.Due(s.Now) {
		return nil
	}
	// The first list of a kind waits for its informer, and a failover must not wait for that.
	ctx, cancel := context.WithTimeout(ctx, passEvery)
	defer cancel()
	var pods corev1.PodList
	if err := cached.List(ctx, &pods, client.HasLabels{labelRead}); err != nil {
		c.cfg.Logger.Warn("cannot list pods to check their settings, retrying", "err", err)
	}
	var schedules v1alpha1.List[v1alpha1.SnapshotSchedule]
	_ = cached.List(ctx, &schedules) // package snapshots reports a missing CRD or permission
	unserved := slices.DeleteFunc(reader.Sorted(pods.Items), func(pod *corev1.Pod) bool { return !spec.LacksSidecar(pod) })
	return c.settings.Check(&settings.State{State: s, Unserved: unserved, Schedules: reader.Sorted(schedules.Items),
		MaxLimits: c.cfg.MaxLimits})
}
