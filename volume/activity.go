package volume

import (
	"cmp"
	"slices"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// State is one fact about a volume that limits what else can happen to it. A volume can have several
// states at once, and an idle volume has none. The order is that in which they are reported.
type State uint16

// The states of a volume.
const (
	Following       State = 1 << iota // a new standby does not know the ID and the key of its volume yet
	Standby                           // the data is at another site, or in the bucket
	Promoting                         // this site is taking the volume over
	Demoting                          // this site is storing its final snapshot
	Superseded                        // another site was promoted, and the replicas may have unshipped writes
	Cloning                           // the data of the claim's dataSource is not secured yet
	Importing                         // likewise, for the Volume of another namespace
	RevertWaiting                     // a revert waits for the volume's pods to end
	RevertSaving                      // a revert stores its safety snapshot
	RevertVerifying                   // a keeper reads what the revert will write
	RevertWriting                     // a keeper writes it
	Moving                            // a healthy replica is being replaced
	Restoring                         // the volume has the data of its dataSource, but still depends on it
	BeingCloned                       // another claim waits for this volume's data
	endOfStates
)

// Sets of states.
const (
	// WithoutReplicas holds if the volume has, and needs, no replica at this site.
	WithoutReplicas = Following | Standby | Promoting
	// Inactive holds if another site has the volume, or is about to.
	Inactive = WithoutReplicas | Demoting | Superseded
	// AwaitingData holds if a pod would start with an empty volume.
	AwaitingData = WithoutReplicas | Cloning | Importing
	// Reverting holds from the acceptance of a revert to its end.
	Reverting = RevertWaiting | RevertSaving | RevertVerifying | RevertWriting
	// WithSource holds for as long as a volume depends on its dataSource.
	WithSource = Cloning | Importing | Restoring
)

// ServedBy is the kind of process that may write to a volume.
type ServedBy uint8

// The processes that serve volumes.
const (
	ByNobody  ServedBy = iota // the volume is read-only, has no data yet, or is not active at this site
	BySidecar                 // the sidecar of the volume's pod, if it has one
	ByKeeper                  // the keeper whose replica leads: for remote mounts, or to revert the volume
)

// Activity is who serves a volume, and what the volume is doing. It is the only view that one
// operation has of the others.
type Activity struct {
	States   State
	ServedBy ServedBy
	// Worker is the node whose keeper creates the first replica, or keeps the local copy of a standby.
	Worker string
	// Site identifies this cluster. It is empty unless other clusters can have the volume too.
	Site string
	// Fenced is set if the volume has a role among several sites.
	Fenced bool
	// Origin is the dataSource, while the volume has a state in WithSource.
	Origin Origin
	// Seed is a former replica that a standby still needs, although it is garbage.
	Seed string
	// Safety names the Snapshot that can undo the latest revert.
	Safety string
	// MoveTo and MoveToDisk name the node and, optionally, the disk of the new replica of a move.
	MoveTo, MoveToDisk string

	o     *v1alpha1.VolumeObject
	clone string // the claim that causes BeingCloned
}

// Origin is where a volume's data comes from.
type Origin struct {
	Kind            v1alpha1.SourceKind
	Namespace, Name string
	// Volume and Number identify the snapshot that the volume reads. They are zero until it is chosen,
	// and if a replica is copied instead.
	Volume string
	Number uint64
	// Local is set if a keeper copies a replica.
	Local bool
	// Node is the node that the scheduler has selected for the first pod, if any.
	Node string
}

// String returns KIND NAMESPACE/NAME.
func (o Origin) String() string { return string(o.Kind) + " " + o.Namespace + "/" + o.Name }

// ActivityOf derives the activity of a volume. It can find the state BeingCloned only if it is given
// the other volumes of the cluster. The result refers to o, which must not change while it is used.
func ActivityOf(o *v1alpha1.VolumeObject, others ...*v1alpha1.VolumeObject) Activity {
	st, from := &o.Status, &o.Status.Source
	a := Activity{o: o, States: siteState(st.Standby.Role) | revertState(&st.Revert) | sourceState(o),
		Site: st.Standby.Site, Fenced: st.Standby.Role != "", Safety: st.Revert.Safety,
		MoveTo: st.Move.To, MoveToDisk: st.Move.Disk,
		Origin: Origin{from.Kind, from.Namespace, from.Name, from.ID, from.Number, from.Volume != "", from.Node}}
	if a.MoveTo != "" {
		a.States |= Moving
	}
	if i := slices.IndexFunc(others, func(other *v1alpha1.VolumeObject) bool { return awaitsCloneOf(other, o) }); i >= 0 {
		a.States, a.clone = a.States|BeingCloned, others[i].Spec.Claim
	}
	if task := &st.Standby.Keeper; !task.Report.Ready {
		a.Seed = task.SeedReplica
	}
	switch {
	case a.Is(WithoutReplicas), a.Is(AwaitingData) && a.Origin.Local:
		a.Worker = Worker(new(o.Volume()))
	case a.Is(AwaitingData), o.Spec.ReadOnly:
	case o.KeeperOwned() || o.RevertTask().ID != "":
		a.ServedBy = ByKeeper
	case !a.Is(Inactive | RevertSaving):
		a.ServedBy = BySidecar
	}
	return a
}

// Is reports whether the volume has any of the given states.
func (a Activity) Is(states State) bool { return a.States&states != 0 }

// ReadsSnapshot reports whether the volume may have data that exists only in the snapshot that it was
// restored from. Only a volume that is bound to a bucket is restored lazily.
func (a Activity) ReadsSnapshot() bool {
	st := &a.o.Status
	return (a.Origin.Volume != "" || st.RestoredFrom != "" && st.Cold.Bound()) && !st.Independent
}

// name returns the name under which users know the volume.
func (a Activity) name() string { return cmp.Or(a.o.Spec.Claim, a.o.Name) }

func siteState(role v1alpha1.SiteRole) State {
	switch role {
	case "", v1alpha1.SiteActive:
		return 0
	case v1alpha1.SiteImporting:
		return Following
	case v1alpha1.SiteStandby:
		return Standby
	case v1alpha1.SitePromoting:
		return Promoting
	case v1alpha1.SiteSuperseded:
		return Superseded
	}
	return Demoting // a role of a newer release also keeps its replicas, and admits no pod
}

func revertState(s *v1alpha1.RevertStatus) State {
	switch {
	case !s.Active():
		return 0
	case s.Phase == v1alpha1.RevertWaiting:
		return RevertWaiting
	case s.Phase == v1alpha1.RevertVerifying:
		return RevertVerifying
	case s.Phase == v1alpha1.RevertWriting:
		return RevertWriting
	}
	return RevertSaving
}

func sourceState(o *v1alpha1.VolumeObject) State {
	switch {
	case o.Status.Source.Kind == "":
		return 0
	case !o.AwaitsSource():
		return Restoring
	case o.Status.ImportedFrom != "":
		return Importing
	}
	return Cloning
}

func awaitsCloneOf(clone, o *v1alpha1.VolumeObject) bool {
	from := &clone.Status.Source
	return from.Kind == v1alpha1.SourceClaim && from.Namespace == o.Namespace && from.Name == o.Spec.Claim && clone.AwaitsSource()
}

// HasOrigin reports whether a Volume names a dataSource or the volume of another site, whatever its state.
func HasOrigin(o *v1alpha1.VolumeObject) bool {
	return o.Status.Standby.Of != "" || o.Status.Source.Kind != ""
}
