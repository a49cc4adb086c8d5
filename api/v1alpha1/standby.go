package v1alpha1

import (
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const (
	// AnnotationStandbyOf on a new claim names the claim or volume ID of another cluster that it follows.
	AnnotationStandbyOf = Group + "/standby-of"
	// AnnotationStandby on a Volume requests a promotion or a demotion, as ACTION/GENERATION[/TIME]. It has
	// no effect unless GENERATION is status.generation. The controller removes it.
	AnnotationStandby = Group + "/standby"
)

// FormatStandby is the first value of status.format at which every member can read a catalog that names
// the active site.
const FormatStandby = 3

// StandbyPolicy lets other clusters follow the volumes of a class through its bucket.
type StandbyPolicy struct {
	// Warm keeps a copy on one node of the standby site, so that a promotion downloads almost nothing.
	Warm bool `json:"warm,omitempty"`
	// Lease, such as "60s", pauses writes when the bucket has been unavailable for that long, so that two
	// sites never acknowledge writes at the same time. Empty means no lease.
	Lease string `json:"lease,omitempty"`
}

// SiteRole is the part that this cluster has in a volume that exists in several.
type SiteRole string

// The roles of a site. Only an active one admits pods.
const (
	SiteImporting  SiteRole = "Importing" // the volume's ID and key are not known yet
	SiteStandby    SiteRole = "Standby"
	SitePromoting  SiteRole = "Promoting"
	SiteActive     SiteRole = "Active"
	SiteDemoting   SiteRole = "Demoting"
	SiteSuperseded SiteRole = "Superseded" // another site was promoted; the replicas may have unshipped writes
)

// StandbyStatus is the state of a volume whose class has spec.standby.
type StandbyStatus struct {
	// Role is Importing, Standby, Promoting, Active, Demoting or Superseded.
	Role SiteRole `json:"role,omitempty"`
	// Message explains what the volume is waiting for.
	Message string `json:"message,omitempty"`
	// Of is the value of the claim's annotation remora.dev/standby-of.
	Of string `json:"of,omitempty"`
	// Site identifies this cluster. It is the UID of the namespace kube-system.
	Site string `json:"site,omitempty"`
	// ActiveSite is the site that the bucket names.
	ActiveSite string `json:"activeSite,omitempty"`
	// ActiveToken is the token of that site.
	ActiveToken string `json:"activeToken,omitempty"`
	// ActiveState is the state of that site: active, released, promoting or unknown. It is cleared
	// when a periodic read of the bucket fails.
	ActiveState string `json:"activeState,omitempty"`
	// RecoverableUntil is a time up to which a promotion keeps every write that fsync has acknowledged.
	RecoverableUntil *metav1.MicroTime `json:"recoverableUntil,omitempty"`
	// LagSeconds was the time since RecoverableUntil at the last update, or 0 if the volume was
	// released. It is set only in the role Standby.
	LagSeconds *int64 `json:"lagSeconds,omitempty"`
	// Windows lists the newest intervals in which any point in time can be promoted, oldest first.
	Windows []RecoveryWindow `json:"windows,omitempty"`

	// Request is the latest value of the annotation remora.dev/standby that named the right generation.
	Request string `json:"request,omitempty"`
	// Refusal is why that request has had no effect.
	Refusal string `json:"refusal,omitempty"`
	// Accepted is the request for a promotion that is being carried out.
	Accepted string `json:"accepted,omitempty"`
	// Replaces is the token that a promotion replaces.
	Replaces string `json:"replaces,omitempty"`
	// FinalSnapshot names the Snapshot of a demotion.
	FinalSnapshot string `json:"finalSnapshot,omitempty"`
	// PromotedEpoch was status.epoch at the end of the last promotion.
	PromotedEpoch uint64 `json:"promotedEpoch,omitempty"`
	// Demotions counts how often the volume has given up its replicas.
	Demotions int `json:"demotions,omitempty"`
	// Keeper is the task of the keeper on status.assignedNode.
	// +optional
	Keeper StandbyTask `json:"keeper,omitzero"`
}

// RecoveryWindow is an interval without a gap in the shipped log.
type RecoveryWindow struct {
	// From is the start of the interval.
	From metav1.MicroTime `json:"from"`
	// Until is the end of the interval.
	Until metav1.MicroTime `json:"until"`
}

// StandbyTask is what a keeper does for a volume that has no replicas at this site.
type StandbyTask struct {
	// Warm means that the keeper maintains a local copy.
	Warm bool `json:"warm,omitempty"`
	// Promote means that the keeper creates the first replica.
	Promote bool `json:"promote,omitempty"`
	// SeedReplica is the former replica that the local copy starts from.
	SeedReplica string `json:"seedReplica,omitempty"`
	// SeedDisk is the disk directory of that replica.
	SeedDisk string `json:"seedDisk,omitempty"`
	// Report is written by the keeper.
	// +optional
	Report StandbyReport `json:"report,omitzero"`
}

// StandbyReport is the outcome of a keeper's last step.
type StandbyReport struct {
	// Ready means that the seed is no longer needed, and that a warm copy is complete.
	Ready bool `json:"ready,omitempty"`
	// Error is why the last step failed.
	// +kubebuilder:validation:MaxLength=1024
	Error string `json:"error,omitempty"`
}

// Inactive reports whether the role keeps pods from using the volume.
func (s *StandbyStatus) Inactive() bool { return s.Role != "" && s.Role != SiteActive }

// Released reports whether the last active site has stored all of its writes, and was demoted.
func (s *StandbyStatus) Released() bool { return s.ActiveState == "released" }

// IsStandby reports whether the volume's data is at another site, or in the bucket.
func (o *VolumeObject) IsStandby() bool {
	role := o.Status.Standby.Role
	return role == SiteImporting || role == SiteStandby || role == SitePromoting
}

// StandbyLag returns how many of the latest writes a forced promotion can lose. known is false if the site
// has not read a recoverable time yet.
func (o *VolumeObject) StandbyLag(now time.Time) (lag time.Duration, known bool) {
	s := &o.Status.Standby
	if s.Released() || s.RecoverableUntil == nil {
		return 0, s.Released()
	}
	return max(now.Sub(s.RecoverableUntil.Time), 0), true
}
