package volume

import (
	"cmp"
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

// restoredFromStandby keeps the sidecar of any release from starting a standby empty.
const restoredFromStandby = "standby"

// RestoredFromUpload is status.restoredFrom of a clone whose keeper uploads a superseded volume as the
// clone's first snapshot.
const RestoredFromUpload = "upload"

// ImportStandby makes a new object the standby of the claim or volume ID of another cluster.
func ImportStandby(o *v1alpha1.VolumeObject, of string) {
	o.Status.Standby = v1alpha1.StandbyStatus{Role: v1alpha1.SiteImporting, Of: of}
	o.Status.Replicas, o.Status.RestoredFrom, o.Spec.From = 0, restoredFromStandby, ""
	o.Set(o.Volume())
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
	Store(o, v1alpha1.Volume{Class: was.Class, Size: was.Size, Group: NewID(), KeyID: was.KeyID, Epoch: was.Epoch,
		Incarnation: was.Incarnation, FSType: was.FSType, RestoredFrom: restoredFromStandby, AssignedNode: seed.Node}, now)
}

// ExplainInactive returns why this site admits no pod to a volume, and what a user can do.
func ExplainInactive(o *v1alpha1.VolumeObject) (why, fix string) {
	s, command := &o.Status.Standby, "kubectl remora standby -n "+o.Namespace
	name := cmp.Or(o.Spec.Claim, o.Name)
	switch s.Role {
	case v1alpha1.SiteSuperseded:
		return fmt.Sprintf("%s was superseded, and may have writes that site %.8s lacks", name, s.ActiveSite),
			fmt.Sprintf("clone the claim to keep those writes, and then run %s demote --discard %s", command, name)
	case v1alpha1.SiteStandby:
		return fmt.Sprintf("%s is a standby", name), fmt.Sprintf("to use it here, run %s promote %s", command, name)
	}
	return fmt.Sprintf("%s has the role %s", name, s.Role), "wait, or see " + command + " status"
}
