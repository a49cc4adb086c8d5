package upload

import (
	"fmt"

	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/tiering/pack"
)

// CheckSuccessor returns ErrNotOwner or ErrOvertaken if a snapshot of s must not follow the stored
// snapshot at the given position.
func CheckSuccessor(s Source, stored pack.Position) error {
	at := s.Position()
	owner := pack.Owner{Epoch: at.Acceptance.Epoch, Incarnation: at.Acceptance.Incarnation}
	if err := Admit(s, owner, stored.Owner); err != nil {
		return err
	}
	return checkOrder(stored, at)
}

// checkOrder returns ErrOvertaken if a stored snapshot has a later state than the one at the given
// checkpoint. Eviction requires that a higher snapshot number never holds an earlier state. Timestamps
// cannot decide this, because they come from the clocks of different nodes.
func checkOrder(stored pack.Position, at store.Checkpoint) error {
	a := at.Acceptance
	next := pack.Position{Epoch: a.Epoch, Incarnation: a.Incarnation, Seq: a.Last}
	if !stored.After(next) {
		return nil
	}
	return fmt.Errorf("%w: epoch/incarnation/sequence is %d/%d/%d in the bucket and %d/%d/%d in this snapshot",
		ErrOvertaken, stored.Epoch, stored.Incarnation, stored.Seq, a.Epoch, a.Incarnation, a.Last)
}
