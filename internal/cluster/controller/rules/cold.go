package rules

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/health"
	"github.com/remora-storage/remora/webhook/spec"
)

// Reasons of the events about cold data.
const (
	ReasonEvictionEnabled  = "EvictionEnabled"
	ReasonEvictionDisabled = "EvictionDisabled"
	ReasonEvictionBlocked  = "EvictionBlocked"
	ReasonEvictionKept     = "EvictionKept"
	ReasonBucketChanged    = "ColdBucketChanged"
	ReasonColdDataMoved    = "ColdDataMoved"
	ReasonRecalled         = "ColdDataRecalled"
)

// reconcileCold prepares lazy restores, and makes a volume follow the eviction limits of its class. It
// keeps this order:
//
//  1. The volume is bound to the class's bucket. Lazy restores wait for this step.
//  2. The limits are set, once every member can read evicted data.
//  3. When the class drops its limits, the replicas download their cold data, if their disks have the space.
//  4. The binding is cleared when no replica depends on the bucket.
//
// It reports whether it changed the binding.
func (p *pass) reconcileCold(o *v1alpha1.VolumeObject, v *v1alpha1.Volume) (changed bool, _ Event) {
	cold := &o.Status.Cold
	name, limits := p.wantedEviction(o)
	class := p.Classes[name]
	switch {
	case cold.Bound() && class.Bucket.URL != cold.Bucket && p.ColdBucketKnown(o):
		cold.Bucket = class.Bucket.URL
		return true, normal(ReasonColdDataMoved, "the volume's cold data is now read from the bucket %s", cold.Bucket)
	case cold.Bound() && class.Bucket.URL != cold.Bucket:
		// The limits stay, because the volume's data may not fit on the disks.
		return false, warning(ReasonBucketChanged, "the volume's cold data is in the bucket %s, but VolumeClass %s "+
			"was deleted or names another bucket, so cold reads can fail; restore spec.bucket of the class",
			cold.Bucket, name)
	case !cold.Bound() && !limits.Enabled() && !beginsLazyRestore(v, class) || v.Phase == v1alpha1.VolumeDeleted:
		return false, Event{}
	case class.Bucket.URL == "":
		return false, warning(ReasonEvictionBlocked, "all data stays on disk, because VolumeClass %s sets evictAbove "+
			"or evictAfter but has no bucket; add spec.bucket to the class, and restart the workload", name)
	case !cold.Bound():
		cold.Class, cold.Bucket, changed = name, class.Bucket.URL, true
	}
	switch was := (spec.Eviction{Above: v.EvictAbove, After: v.EvictAfter}); {
	case was == limits && !limits.Enabled() && p.recalled(o):
		*cold = v1alpha1.ColdStatus{}
		return true, normal(ReasonRecalled, "all data is on the disks again, and the volume no longer depends on the bucket")
	case was == limits || v.Phase != v1alpha1.VolumeReady:
		return changed, Event{}
	case !was.Enabled() && p.summary.formatOfAll(o) < v1alpha1.FormatCold:
		return changed, p.whyNoEviction(o)
	}
	if node, path := p.reserveLocalContent(o, limits.Above); node != "" {
		return changed, warning(ReasonEvictionKept, "the volume %s; fix: %s", keptEviction(name, node, path), FixEvictionKept)
	}
	if v.EvictAbove, v.EvictAfter = limits.Above, limits.After; !limits.Enabled() {
		return changed, normal(ReasonEvictionDisabled, "the replicas are downloading their cold data from the bucket")
	}
	return changed, normal(ReasonEvictionEnabled, "cold data is evicted to the bucket of class %s (%s)", name, limits)
}

// wantedEviction returns the class that determines a volume's eviction limits, and those limits.
func (s *State) wantedEviction(o *v1alpha1.VolumeObject) (class string, limits spec.Eviction) {
	class = cmp.Or(o.Status.Cold.Class, o.Spec.Class)
	if s.Classes[class].Bucket.Local { // the limits are meant for the bucket that the class is moving to
		return class, spec.Eviction{}
	}
	return class, spec.EvictionOf(s.Classes[class])
}

// FixEvictionKept is the advice for the result of EvictionKept.
const FixEvictionKept = "free that disk, or raise the Helm value overcommit"

// EvictionKept explains why a volume does not get the higher eviction limits of its class. It returns
// "" if the disks have the space for them.
func (s *State) EvictionKept(o *v1alpha1.VolumeObject) string {
	class, limits := s.wantedEviction(o)
	more := additionalLocalContent(o, limits.Above)
	if more <= 0 || !s.ColdBucketKnown(o) {
		return ""
	}
	if node, path := s.exceededDisk(o, func(string) int64 { return more }); node != "" {
		return keptEviction(class, node, path)
	}
	return ""
}

func keptEviction(class, node, path string) string {
	return fmt.Sprintf("keeps its eviction limits, because those of VolumeClass %s would exceed the overcommit ratio "+
		"of the disk %s on node %s", class, path, node)
}

// additionalLocalContent returns how much more space each replica needs with another evictAbove.
func additionalLocalContent(o *v1alpha1.VolumeObject, evictAbove int64) int64 {
	return volume.OnDisk(o.Spec.Size, evictAbove) - onDisk(o, o.Spec.Size)
}

// raise is the space that higher eviction limits have claimed on a node, and that its report may not
// include yet. A class changes the limits of all of its volumes at once.
type raise struct {
	bytes int64
	last  time.Time
}

// reserveLocalContent claims the space that a volume needs with another evictAbove. If a disk cannot
// promise that space, it claims nothing and returns the disk.
func (p *pass) reserveLocalContent(o *v1alpha1.VolumeObject, evictAbove int64) (node, path string) {
	more := additionalLocalContent(o, evictAbove)
	if more <= 0 {
		return "", ""
	}
	maps.DeleteFunc(p.raised, func(_ string, r raise) bool { return p.Now.Sub(r.last) > 2*health.Expiry })
	total := func(node string) int64 { return health.AddSizes(p.raised[node].bytes, more) }
	if node, path = p.exceededDisk(o, total); node != "" {
		return node, path
	}
	for _, m := range o.Status.Members {
		if !m.Lost && !m.Witness {
			p.raised[m.Node] = raise{total(m.Node), p.Now}
		}
	}
	return "", ""
}

// beginsLazyRestore reports whether a sidecar has begun to restore a volume, and waits for its binding.
func beginsLazyRestore(v *v1alpha1.Volume, class v1alpha1.VolumeClassSpec) bool {
	return v.Phase == v1alpha1.VolumePending && v.RestoredFrom != "" && class.Bucket.URL != "" &&
		class.Restore != v1alpha1.RestoreFull
}

// Download returns the progress of a volume's lazy restore and the node that reports it, or nil if no
// replica reports one. A problem comes first, and then the replica that reads the bucket.
func (s *State) Download(o *v1alpha1.VolumeObject) (found *status.Download, node string) {
	best := 0
	for _, m := range o.Status.Members {
		d, rank := s.Replica(o, m).Download, 1
		if d == nil {
			continue
		}
		if d.FromBucket {
			rank++
		}
		if d.Problem.Blocks() {
			rank += 2
		}
		if rank > best {
			found, node, best = d, m.Node, rank
		}
	}
	return found, node
}

// whyNoEviction warns of a member that runs a release without eviction. A member that reports
// nothing is covered by the volume's conditions.
func (p *pass) whyNoEviction(o *v1alpha1.VolumeObject) Event {
	for _, m := range o.Status.Members {
		if r := p.Replica(o, m); working(r) && r.Format < v1alpha1.FormatCold {
			return warning(ReasonEvictionBlocked, "all data stays on disk, because the replica on node %s is served "+
				"by an older release; finish the upgrade, and restart the workload", m.Node)
		}
	}
	return Event{}
}

// recalled reports whether no replica of a volume, current or removed, needs the bucket any more.
func (p *pass) recalled(o *v1alpha1.VolumeObject) bool {
	return len(o.Status.Garbage)+len(o.Status.Cold.Unpin) == 0 && volume.ActivityOf(o).Origin.Volume == "" && p.Settled(o) &&
		!slices.ContainsFunc(o.Status.Members, func(m v1alpha1.Member) bool {
			r := p.Replica(o, m)
			return r.Format < v1alpha1.FormatCold || !m.Witness && !r.Recalled
		})
}

// requestUnpin queues the removal of a replica's pin. Only garbage that is due qualifies: that
// decision is final, whereas a list of members may be stale.
func requestUnpin(o *v1alpha1.VolumeObject, replica string) {
	if cold := &o.Status.Cold; cold.Bound() && !slices.Contains(cold.Unpin, replica) {
		cold.Unpin = append(cold.Unpin, replica)
	}
}

// ColdBucketKnown reports whether a volume is bound to the bucket that its class uses, or has moved from.
func (s *State) ColdBucketKnown(o *v1alpha1.VolumeObject) bool {
	cold := o.Status.Cold
	return cold.Bound() && s.Buckets[cold.Class].Status.Holds(s.Classes[cold.Class].Bucket, cold.Bucket)
}

// onDisk returns how much of a volume's content, given in bytes, each replica keeps on its disk.
func onDisk(o *v1alpha1.VolumeObject, content int64) int64 {
	return volume.OnDisk(content, o.Status.EvictAbove)
}
