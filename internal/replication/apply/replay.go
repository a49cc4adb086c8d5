package apply

import (
	"fmt"

	"github.com/remora-storage/remora/internal/replication/recovery"
)

// Replay loads the log from the replica's journal history, applies the committed entries, and takes
// the checkpoint that ends the replay.
func (a *Loop) Replay(h *recovery.History) error {
	end := a.cfg.JournalEnd()
	if err := a.log.Load(h, a); err != nil || a.replica.ReplacingState() {
		return err
	}
	// A witness must save the membership, or its next start would assume a single-member group.
	if a.replica.IsWitness() {
		_, err := a.saveSuperblock(a.replica.Dir.Checkpoint(), a.log.Retention.Kept())
		return err
	}
	a.mu.Lock()
	items := a.queue
	a.queue, a.queued, a.queuedWork = nil, 0, 0
	a.mu.Unlock()
	s := a.replica.Store()
	for rest := items; len(rest) > 0; {
		batch := firstBatch(rest)
		rest = rest[len(batch):]
		if err := s.Apply(entries(batch)); err != nil {
			return fmt.Errorf("replay: %w", err)
		}
	}
	at, err := s.EndReplay()
	if err != nil {
		return err
	}
	a.log.Applied(at.Index, items)
	a.log.LoadPlaced(at.Index)
	return a.saveCheckpoint(at, min(end, a.log.Retention.NeededFrom()))
}
