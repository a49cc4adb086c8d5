package volume

import (
	"fmt"
	"reflect"
	"regexp"
	"slices"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// Server is a process that requests a change to a Volume: the owner's sidecar or a keeper. It is
// not trusted, because anyone who can exec into a sidecar container can send any request.
type Server struct {
	Node  string
	Disk  string // the disk directory assigned to the process for this volume
	Owner bool   // the owner's sidecar, or any keeper of a volume with remote mounts or a RevertTask
	Size  int64  // the volume size with which the owner's pod was admitted
	// Files means that the pod was admitted in filesystem mode. A block volume needs a grant, so its sidecar
	// must not mark the volume as one.
	Files bool
	// Cloner marks the keeper that creates the first replica of a clone, and so chooses its key.
	Cloner bool
}

// Limits on what a sidecar or keeper can add to a Volume object.
const (
	maxMembers = 16
	maxLeap    = 1 << 20
	maxFrom    = 1024 // maximum length of RestoredFrom and of a revert's error, in bytes
)

var replicaID = regexp.MustCompile(`^[0-9a-f]{16}$`)

// Permit rejects any change that a correct sidecar or keeper would not make, in particular one that
// refers to another node or disk directory.
func Permit(was, now v1alpha1.Volume, by Server) error {
	allowed := was.Clone()
	if (was.KeeperOwned() || was.Reverting()) && !MayOwn(&was, by.Node) {
		by.Owner = false
	}
	if err := permitMembers(&was, &now, by); err != nil {
		return err
	}
	allowed.Members = now.Members
	if was.Phase == v1alpha1.VolumePending && now.Phase == v1alpha1.VolumeBootstrapping {
		if len(now.Members) != was.Voters() {
			return fmt.Errorf("a new Volume must bootstrap with %d replicas, not %d", was.Voters(), len(now.Members))
		}
		allowed.Phase = now.Phase
	}
	if was.UsesReplicaGroup() {
		allowed.ConfIndex = max(was.ConfIndex, now.ConfIndex)
	}
	if m := was.Member(was.Survivor); m != nil && m.Node == by.Node && now.Survivor == "" {
		allowed.Survivor = ""
	}
	if (by.Owner || by.Cloner) && was.Phase == v1alpha1.VolumePending && len(now.Members) > len(was.Members) {
		allowed.KeyID = now.KeyID
	}
	if by.Cloner && now.Epoch == was.Epoch+1 { // each attempt fences the previous one
		AdvanceEpoch(&allowed, 1)
	}
	if by.Cloner && len(now.Standby.Report.Error) <= maxFrom {
		allowed.Standby.Report = now.Standby.Report
	}
	if by.Owner {
		permitOwner(&allowed, &was, &now, by)
	}
	if !Equal(allowed, now) {
		return fmt.Errorf("update of Volume %s changes fields that a sidecar may not change", was.Name)
	}
	return nil
}

// MayOwn reports whether the keeper on a node may own a volume with remote mounts: on the first node
// of a new volume, and afterward with any replica that stores content.
func MayOwn(v *v1alpha1.Volume, node string) bool {
	if v.Phase == v1alpha1.VolumePending {
		return v.OwnerNode == node
	}
	return slices.ContainsFunc(v.Members, func(m v1alpha1.Member) bool { return m.Node == node && !m.Witness && !m.Lost })
}

// Equal reports whether two volumes are equal, treating empty and nil lists alike.
func Equal(a, b v1alpha1.Volume) bool {
	lists := slices.Equal(a.Members, b.Members) && slices.Equal(a.Nodes, b.Nodes) && slices.Equal(a.Clients, b.Clients)
	a.Members, a.Nodes, a.Clients, b.Members, b.Nodes, b.Clients = nil, nil, nil, nil, nil, nil
	return lists && reflect.DeepEqual(a, b)
}

func permitOwner(allowed, was, now *v1alpha1.Volume, by Server) {
	// The owner records a restore when it begins. Only deleting the Volume discards it.
	if was.Phase == v1alpha1.VolumePending && now.RestoredFrom != "" && len(now.RestoredFrom) <= maxFrom {
		allowed.RestoredFrom = now.RestoredFrom
	}
	if was.Phase == v1alpha1.VolumeBootstrapping && now.Phase == v1alpha1.VolumeReady {
		allowed.Phase = now.Phase
	}
	if leap := now.Epoch - was.Epoch; leap == 1 || leap >= Grant && leap <= maxLeap {
		AdvanceEpoch(allowed, leap)
	}
	if now.Size > was.Size && now.Size <= by.Size {
		allowed.Size = now.Size
	}
	if was.Reverting() && len(now.Revert.Report.Error) <= maxFrom {
		allowed.Revert.Report = now.Revert.Report
	}
	if now.OwnerNode == by.Node {
		allowed.OwnerNode = by.Node
	}
	if was.FSType == "" && !by.Files && (now.FSType == "ext4" || now.FSType == "xfs" || now.FSType == v1alpha1.FSNone) {
		allowed.FSType = now.FSType
	}
}

func permitMembers(was, now *v1alpha1.Volume, by Server) error {
	begins := was.Phase == v1alpha1.VolumePending && now.Phase == v1alpha1.VolumeBootstrapping
	announced := was.UsesReplicaGroup() && now.ConfIndex > was.ConfIndex
	for _, m := range was.Members {
		if now.Member(m.Replica) == nil && !announced && (m.Node != by.Node || m.Votes()) {
			return fmt.Errorf("replica %s can only be removed by a Raft membership change", m.Replica)
		}
	}
	for i, m := range now.Members {
		allowed := v1alpha1.Member{
			Replica: m.Replica, Node: by.Node, Disk: by.Disk, Role: v1alpha1.RoleLearner, Witness: was.Witness == by.Node}
		if before := was.Member(m.Replica); before != nil {
			allowed = *before
		} else if !WantedOn(was, by.Node) || !begins && !was.UsesReplicaGroup() {
			return fmt.Errorf("no new replica is assigned to node %s", by.Node)
		}
		switch own := allowed.Node == by.Node && was.UsesReplicaGroup(); {
		case begins:
			allowed.Role, allowed.Filled = v1alpha1.RoleVoter, was.UsesReplicaGroup()
		case announced && (m.Role == v1alpha1.RoleVoter || m.Role == v1alpha1.RoleLearner):
			allowed.Role = m.Role
		case own && allowed.Votes() && m.Role == v1alpha1.RoleLeaving:
			allowed.Role, allowed.Lost = m.Role, m.Lost || allowed.Lost
		case own:
			allowed.Filled = m.Filled
		}
		if allowed.Node == by.Node && len(m.Pod)+len(m.Address) < 512 {
			allowed.Pod, allowed.Address = m.Pod, m.Address
		}
		if m != allowed || i >= maxMembers || now.Member(m.Replica) != &now.Members[i] || !replicaID.MatchString(m.Replica) {
			return fmt.Errorf("update of replica %q (directory %s, node %s, role %s) is not permitted for the process that serves %s on node %s",
				m.Replica, m.Disk, m.Node, m.Role, by.Disk, by.Node)
		}
	}
	return nil
}
