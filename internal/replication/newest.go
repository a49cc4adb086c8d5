package replication

import (
	"context"
	"time"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/internal/replication/consensus"
)

// AwaitNewestEpoch returns the newest owner epoch that the group has accepted. It first waits until
// this replica has caught up with a leader's commit index. While there is no leader it campaigns
// repeatedly, because peers that were closed at the first attempt may have opened since.
func (g *Group) AwaitNewestEpoch(ctx context.Context) (record.Epoch, error) {
	const pollInterval, firstCampaign = 5 * time.Millisecond, 100 * time.Millisecond
	var goal, term uint64
	for began, campaign := time.Now(), firstCampaign; ; {
		st := g.Status()
		if raft := st.Group; raft.Known && raft.LastTerm == raft.Term && raft.Term != term {
			goal, term = max(raft.Target, raft.Last), raft.Term
		}
		if st.Err != nil || g.log.Alone() || term != 0 && uint64(st.Committed) >= goal {
			return st.Acceptance.Epoch, st.Err
		}
		if st.Group.Leader == 0 && time.Since(began) > campaign {
			campaign *= 2
			g.log.Step((*consensus.Core).Campaign)
		}
		select {
		case <-ctx.Done():
			return 0, ctx.Err()
		case <-time.After(min(pollInterval+time.Since(began)/20, time.Second)):
		}
	}
}
