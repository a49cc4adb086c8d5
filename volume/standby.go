package volume

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// SiteAction is what a SiteRequest does.
type SiteAction string

// The actions of `kubectl remora standby`.
const (
	Promote      SiteAction = "promote"
	ForcePromote SiteAction = "force-promote"
	Demote       SiteAction = "demote"
	Discard      SiteAction = "discard"
	Forget       SiteAction = "forget"
)

// SiteRequest is the value of v1alpha1.AnnotationStandby.
type SiteRequest struct {
	Action     SiteAction
	Generation uint64
	At         time.Time // only with ForcePromote; zero means the newest state
}

// String returns ACTION/GENERATION[/TIME].
func (r SiteRequest) String() string {
	text := fmt.Sprintf("%s/%d", r.Action, r.Generation)
	if !r.At.IsZero() {
		text += "/" + r.At.UTC().Format(time.RFC3339Nano)
	}
	return text
}

// ParseSiteRequest is the inverse of SiteRequest.String.
func ParseSiteRequest(text string) (r SiteRequest, err error) {
	action, rest, _ := strings.Cut(text, "/")
	generation, at, timed := strings.Cut(rest, "/")
	r.Action = SiteAction(action)
	if r.Generation, err = strconv.ParseUint(generation, 10, 64); err == nil && timed {
		r.At, err = time.Parse(time.RFC3339Nano, at)
	}
	if err != nil || r.Action != ForcePromote && (timed || !slices.Contains([]SiteAction{Promote, Demote, Discard, Forget}, r.Action)) {
		return SiteRequest{}, fmt.Errorf("invalid %s %.100q; allowed: promote/N, force-promote/N[/TIME], demote/N, discard/N "+
			"or forget/N, where N is status.generation; fix: use kubectl remora standby", v1alpha1.AnnotationStandby, text)
	}
	return r, nil
}

// ImportStandby makes a new object the standby of the claim or volume ID of another cluster.
func ImportStandby(o *v1alpha1.VolumeObject, of string) {
	o.Status.Standby = v1alpha1.StandbyStatus{Role: v1alpha1.SiteImporting, Of: of}
	o.Status.Replicas, o.Spec.From = 0, ""
	v := o.Volume()
	forbidEmptyStart(&v)
	o.Set(v)
}

// BecomeStandby turns all replicas of a volume into garbage. The keeper on the node of seed, unless that is
// zero, keeps the content of that replica for the next promotion.
func BecomeStandby(o *v1alpha1.VolumeObject, seed v1alpha1.Member, now time.Time) {
	was, st, s := o.Volume(), &o.Status, &o.Status.Standby
	s.Role, s.Message, s.Accepted, s.FinalSnapshot = v1alpha1.SiteStandby, "", "", ""
	s.Demotions++
	s.Keeper = v1alpha1.StandbyTask{SeedReplica: seed.Replica, SeedDisk: seed.Disk}
	if st.Cold.Bound() {
		st.Cold.Unpin = append(st.Cold.Unpin, was.Group) // the pin of this site's first replica
	}
	st.Independent, st.Guests, st.Move, st.Avoid, st.Conditions = false, nil, v1alpha1.Move{}, nil, nil
	st.Copies, st.Used, st.UsedInodes = "", "", ""
	v := v1alpha1.Volume{Class: was.Class, Size: was.Size, Group: NewID(), KeyID: was.KeyID, Epoch: was.Epoch,
		Incarnation: was.Incarnation, FSType: was.FSType}
	forbidEmptyStart(&v)
	SetWorker(&v, seed.Node)
	Store(o, v, now)
}

// FollowsOther reports whether a new standby is still looking for another volume than the given one.
func FollowsOther(o *v1alpha1.VolumeObject, of string) bool {
	return o.Status.Standby.Role == v1alpha1.SiteImporting && o.Status.Standby.Of != of
}
