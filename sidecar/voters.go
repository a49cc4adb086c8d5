package sidecar

import (
	"context"
	"slices"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/backoff"
)

const (
	// votersTimeout is how long the first mount of a lazily restored volume waits for its other voters.
	votersTimeout = 30 * time.Second
	// growthTimeout applies instead while the controller has found no nodes for them.
	growthTimeout = 5 * time.Second
	votersPoll    = 20 * time.Millisecond
)

// needsVoters reports whether the volume has just been restored lazily, and should have more than one
// replica. Only a cluster's controller adds them.
func (v *volume) needsVoters() bool {
	return v.s.cfg.inCluster() && v.restorer.RestoredLazily() && v.spec.Replicas > 1
}

// awaitVoters waits until all replicas vote, so that the application's first write is on a quorum of
// them. After a timeout, the volume is mounted with the voters that it has.
func (v *volume) awaitVoters(ctx context.Context) error {
	for began := time.Now(); ; {
		o, _ := v.s.host.Object(v.binding.Name())
		raft, timeout := v.group.Status().Group, votersTimeout
		joining := slices.ContainsFunc(o.Members, func(m v1alpha1.Member) bool { return !m.Votes() })
		if o.Voters() == 1 {
			timeout = growthTimeout
		} else if len(raft.Voters) >= o.Voters() && !raft.Joint && !joining {
			return nil
		}
		if time.Since(began) >= timeout {
			v.s.cfg.Logger.Warn("mounting the restored volume before all of its replicas vote",
				"volume", v.binding.Name(), "voters", len(raft.Voters), "copies", v.spec.Replicas)
			return nil
		}
		if !backoff.Sleep(ctx, votersPoll) {
			return ctx.Err()
		}
	}
}
