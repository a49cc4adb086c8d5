package v1alpha1

import (
	"fmt"
	"slices"
	"time"
)

// Phase is the lifecycle phase of a volume.
type Phase string

// Volume phases. A volume that has left Pending is never created again, because an empty replica
// would be mistaken for its content.
const (
	VolumePending       Phase = ""              // some initial replicas do not exist yet
	VolumeBootstrapping Phase = "Bootstrapping" // members are chosen; no write was acknowledged yet
	VolumeReady         Phase = "Ready"
	// VolumeDeleted means that the only replica was deleted on request. The object remains until a
	// user deletes it.
	VolumeDeleted Phase = "Deleted"
)

// Roles of a member.
const (
	RoleVoter   = "voter"   // counts toward the quorum
	RoleLearner = "learner" // is being rebuilt; becomes a voter afterward
	RoleLeaving = "leaving" // counts toward the quorum until it has been replaced
)

// Volume is the shared state of a volume: its members, and which pod may open the next epoch. It is
// only updated by compare-and-swap on Generation. Dev mode stores it in a file.
type Volume struct {
	Generation uint64 `json:"generation"` // incremented by every update
	UID        string `json:"uid"`
	Namespace  string `json:"namespace"`
	Name       string `json:"name"`
	Class      string `json:"class"`
	Size       int64  `json:"size"` // capacity in bytes
	Group      string `json:"group"`
	// KeyID identifies the encryption key. It is empty if encryption is off, or not yet chosen
	// while the volume is Pending.
	KeyID    string `json:"keyID"`
	Phase    Phase  `json:"phase"`
	Replicas int    `json:"replicas,omitempty"` // desired number of replicas; 0 means 1
	// Grouped marks a volume that uses the multi-replica protocol even while it has one replica.
	Grouped bool `json:"grouped,omitempty"`
	// Nodes lists the desired nodes of the replicas and the witness. It is unused for a volume that
	// has only ever had one replica.
	Nodes   []string `json:"nodes,omitempty"`
	Witness string   `json:"witness,omitempty"` // node of the witness; empty if there is none
	Members []Member `json:"members"`
	// ConfIndex is the log index of the newest membership change that this object reflects.
	ConfIndex uint64 `json:"confIndex,omitempty"`
	// Survivor is the replica that continues alone after an administrator accepted data loss.
	Survivor    string `json:"survivor,omitempty"`
	Epoch       uint64 `json:"epoch"`       // epoch of the newest owner
	Incarnation uint32 `json:"incarnation"` // incarnation of the newest owner's process
	OwnerPod    string `json:"ownerPod"`
	OwnerUID    string `json:"ownerUID"`
	OwnerNode   string `json:"ownerNode,omitempty"` // node on which the pod runs or will run
	// AssignedNode and AssignedDisk name the node and disk directory that were assigned to the
	// newest pod. They are only set in a cluster.
	AssignedNode string `json:"assignedNode,omitempty"`
	AssignedDisk string `json:"assignedDisk,omitempty"`
	// FSType is the file system of a block volume: ext4, xfs or none. The owner sets it once, after the
	// writes of mkfs are in the log. It is empty for a FUSE volume and before formatting.
	FSType string `json:"fsType,omitempty"`
	// EvictAbove is how many bytes of content each replica keeps on its disk. 0 means no limit.
	EvictAbove int64 `json:"evictAbove,omitempty"`
	// EvictAfter is how long unused content stays on a replica's disk. 0 means no limit.
	EvictAfter time.Duration `json:"evictAfter,omitempty"`
	// RestoredFrom is the value of the "from" annotation at creation, or empty. While the volume is
	// Pending, a value means that a restore has begun and the volume must not start empty.
	RestoredFrom string `json:"restoredFrom,omitempty"`
	// Shared means that a keeper owns the volume. OwnerNode is then that keeper's node, and there is no
	// owner pod. Clients and OwnerSettings are those of VolumeObjectStatus.
	Shared        bool     `json:"shared,omitempty"`
	Clients       []Client `json:"clients,omitempty"`
	OwnerSettings string   `json:"ownerSettings,omitempty"`
	// Remote is that of VolumeObjectStatus.
	Remote bool `json:"remote,omitempty"`
	// Format is that of VolumeObjectStatus. It is only set in a cluster.
	Format int `json:"format,omitempty"`
	// Revert is set while a keeper must verify or write the snapshot that the volume is reverted to.
	Revert RevertTask `json:"revert,omitzero"`
	// Standby is set while a keeper has work to do for a standby.
	Standby StandbyTask `json:"standby,omitzero"`
}

// Member is one replica of a volume.
type Member struct {
	// Replica is the replica ID, 16 hexadecimal digits.
	Replica string `json:"replica"`
	// Node is the node that stores the replica.
	Node string `json:"node"`
	// Disk is the disk directory on that node.
	Disk string `json:"disk"`
	// Role is voter, learner (being rebuilt) or leaving (being replaced).
	Role string `json:"role"`
	// Pod is the pod or keeper that serves the replica.
	Pod string `json:"pod,omitempty"`
	// Address is the HOST:PORT of the serving process.
	Address string `json:"address,omitempty"`
	// Filled is set once a learner has been fully rebuilt and verified. The first members of a
	// replica group have it from the start.
	Filled bool `json:"filled,omitempty"`
	// Lost is set if the replica's disk is permanently lost.
	Lost bool `json:"lost,omitempty"`
	// Witness is set if the member votes, but stores no content.
	Witness bool `json:"witness,omitempty"`
}

// DesiredReplicas returns the desired number of replicas.
func (v *Volume) DesiredReplicas() int { return max(v.Replicas, 1) }

// Voters returns the desired number of voting members: the replicas plus the witness, if any.
func (v *Volume) Voters() int {
	if v.Witness != "" {
		return v.DesiredReplicas() + 1
	}
	return v.DesiredReplicas()
}

// CheckWitness validates an update from was to v. A witness requires two replicas, and is only added or
// removed together with the second replica. For a new volume, was has generation 0.
func (v *Volume) CheckWitness(was *Volume) error {
	const fix = "convert the volume by way of one replica"
	switch {
	case v.Witness != "" && v.DesiredReplicas() != 2:
		return fmt.Errorf("volume %s: %d replicas and a witness: a witness requires exactly 2 replicas; %s", v.Name, v.DesiredReplicas(), fix)
	case was.Generation > 0 && was.Witness == "" && v.Witness != "" && was.DesiredReplicas() > 1:
		return fmt.Errorf("volume %s: cannot add a witness to %d replicas; %s", v.Name, was.DesiredReplicas(), fix)
	case was.Witness != "" && v.Witness == "" && v.DesiredReplicas() > 1:
		return fmt.Errorf("volume %s: cannot remove the witness of %d replicas; %s", v.Name, v.DesiredReplicas(), fix)
	}
	return nil
}

// LiveReplicas returns the number of voters that store content and whose disks are not lost.
func (v *Volume) LiveReplicas() (n int) {
	for i := range v.Members {
		if m := &v.Members[i]; m.Votes() && !m.Lost && !m.Witness {
			n++
		}
	}
	return n
}

// UsesReplicaGroup reports whether the volume uses the multi-replica protocol. It continues to do so after
// shrinking to one replica, because that replica's past votes still matter.
func (v *Volume) UsesReplicaGroup() bool { return v.Replicas > 1 || v.Grouped }

// Member returns the member with the given replica ID, or nil.
func (v *Volume) Member(replica string) *Member {
	i := slices.IndexFunc(v.Members, func(m Member) bool { return m.Replica == replica })
	if i < 0 {
		return nil
	}
	return &v.Members[i]
}

// Votes reports whether the member counts toward the quorum.
func (m *Member) Votes() bool { return m.Role == RoleVoter || m.Role == RoleLeaving }

// MajorityLost reports whether so many voters' disks are permanently lost that the volume can never
// reach quorum again.
func (v *Volume) MajorityLost() bool {
	voters, left := 0, 0
	for i := range v.Members {
		if m := &v.Members[i]; m.Votes() {
			voters++
			if !m.Lost {
				left++
			}
		}
	}
	return voters > 0 && left < voters/2+1
}

// CanSpare reports whether the volume survives the loss of the given replica's disk: a quorum must
// remain, and another voter that is not leaving must store the content. A leaving member does not
// count, because it may already have left and missed recent writes.
func (v *Volume) CanSpare(replica string) bool {
	c := v.Clone()
	m := c.Member(replica)
	if m == nil || v.Phase != VolumeReady || v.Survivor != "" {
		return false
	}
	m.Lost = true
	return !c.MajorityLost() && slices.ContainsFunc(c.Members, func(m Member) bool { return m.Role == RoleVoter && !m.Lost && !m.Witness })
}

// MarkLost marks a member's disk as permanently lost. A voter remains a member until it has been
// replaced; a learner is removed immediately.
func (v *Volume) MarkLost(replica string) {
	m := v.Member(replica)
	switch {
	case m == nil:
	case m.Votes():
		m.Lost, m.Role = true, RoleLeaving
	default:
		v.Members = slices.DeleteFunc(v.Members, func(m Member) bool { return m.Replica == replica })
	}
}

// Clone returns a deep copy.
func (v *Volume) Clone() Volume { return *v.DeepCopy() }
