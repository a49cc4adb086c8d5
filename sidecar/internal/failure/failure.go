// Package failure classifies the errors that keep a replica or a volume from being served. The
// class decides whether the sidecar retries, replaces the replica or waits for an operator.
package failure

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/internal/block"
	"github.com/remora-storage/remora/internal/replication/journal"
	"github.com/remora-storage/remora/internal/replication/local"
	"github.com/remora-storage/remora/sidecar/status"
)

// State returns the volume state that describes err: status.MajorityLost, status.Damaged or
// status.Failed.
func State(err error) string {
	var damage *journal.DamageError
	var foreign *diskdir.NotOursError
	var lost *MajorityLostError
	switch {
	case errors.As(err, &lost):
		return status.MajorityLost
	case block.Is(err, block.Damaged):
		return status.Damaged
	case errors.Is(err, local.ErrReplace):
		return status.Failed // the next start repairs the replica by state transfer
	case errors.Is(err, store.ErrCorrupt) || errors.Is(err, disk.ErrBadSector) || errors.As(err, &damage) || errors.As(err, &foreign):
		return status.Damaged
	}
	return status.Failed
}

// Corrupt reports whether err means that data on disk is corrupt, so that neither a restart nor
// another release can help. Intact data of another tenant or format version is not corrupt.
func Corrupt(err error) bool {
	var foreign *diskdir.NotOursError
	return State(err) == status.Damaged && !(errors.As(err, &foreign) && foreign.Sound)
}

// ErrRestartRequired marks a failure to open a replica that cannot be retried, because a process
// reads a replica's journal only once.
var ErrRestartRequired = errors.New("fix the cause, then restart this process")

// MajorityLostError reports that a volume has lost so many disks that it cannot regain quorum
// without an operator.
type MajorityLostError struct{ Volume v1alpha1.Volume }

func (e *MajorityLostError) Error() string {
	var lost, left, others []string
	for _, m := range e.Volume.Members {
		if !m.Votes() {
			continue
		}
		if name := m.Replica + " on " + m.Node; m.Witness {
			others = append(others, m.Node)
		} else if m.Lost {
			lost = append(lost, name)
		} else {
			left = append(left, name)
		}
	}
	if len(left) == 0 {
		return fmt.Sprintf("all replicas are lost (%s) and the volume has no data left; "+
			"restore it from a backup under another name", strings.Join(lost, ", "))
	}
	if len(others) > 0 {
		return fmt.Sprintf("quorum lost: fewer than two of the volume's two replicas and its witness remain "+
			"(lost replicas: %s; witness: on %s). The volume is not served, because the remaining replica may "+
			"lack acknowledged writes. Bring a lost disk back, or accept the data loss and continue with replica %s",
			cmp.Or(strings.Join(lost, ", "), "none"), strings.Join(others, ", "), strings.Join(left, " or "))
	}
	return fmt.Sprintf("quorum lost: %d of %d disks are lost (%s). The volume is not served, because a "+
		"remaining replica may lack acknowledged writes. Bring a lost disk back, or accept the data loss and "+
		"continue with replica %s",
		len(lost), len(lost)+len(left), strings.Join(lost, ", "), strings.Join(left, " or "))
}
