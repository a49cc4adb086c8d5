package v1alpha1

import (
	"slices"
	"strconv"
	"strings"
)

// Annotations that revert a volume to one of its snapshots. They belong on a claim, or on a Volume
// that has no claim.
const (
	// AnnotationRevert is SNAPSHOT/N or TIME/N. N must be the Volume's status.reverts plus one, so a
	// manifest that is applied again has no effect.
	AnnotationRevert = Group + "/revert"
	// AnnotationRevertWith lists further claims or Volumes, separated by commas, that are reverted
	// together with the annotated one.
	AnnotationRevertWith = Group + "/revert-with"
	// AnnotationReverts on a Volume repeats status.reverts, which an older release would drop.
	AnnotationReverts = Group + "/reverts"
)

// RevertPhase is the progress of a revert.
type RevertPhase string

// The phases of a revert, in order. Only RevertWriting changes data, and a revert cannot fail or be
// canceled once it has reached that phase.
const (
	RevertWaiting   RevertPhase = "Waiting"   // for the pods of all its volumes to end
	RevertSaving    RevertPhase = "Saving"    // the safety snapshot is being stored
	RevertVerifying RevertPhase = "Verifying" // keepers read the data that they will write
	RevertWriting   RevertPhase = "Writing"
	RevertSucceeded RevertPhase = "Succeeded"
	RevertFailed    RevertPhase = "Failed"
)

// RevertStatus describes the latest revert of a volume.
type RevertStatus struct {
	// ID is the same for all volumes that are reverted together.
	ID string `json:"id,omitempty"`
	// Request is the value of the annotation remora.dev/revert.
	Request string `json:"request,omitempty"`
	// Phase is Waiting, Saving, Verifying, Writing, Succeeded or Failed.
	Phase RevertPhase `json:"phase,omitempty"`
	// Message explains what the revert is waiting for, or why it failed.
	Message string `json:"message,omitempty"`
	// Volumes lists the volumes that are reverted together. The first has the annotation, and its phase
	// decides for all.
	Volumes []RevertVolume `json:"volumes,omitempty"`
	// Safety names the Snapshot that holds the data from before the revert.
	Safety string `json:"safety,omitempty"`
	// Keeper is the report of the keeper that verifies or writes this volume.
	// +optional
	Keeper RevertReport `json:"keeper,omitzero"`
}

// RevertVolume is one of the volumes of a revert.
type RevertVolume struct {
	// Name is the name of the Volume.
	Name string `json:"name"`
	// ID is its status.id.
	ID string `json:"id"`
	// Number is the number of the volume's snapshot. For a point in time, it is that of the base.
	Number uint64 `json:"number"`
}

// RevertReport is a keeper's report on one phase of a revert.
type RevertReport struct {
	// Done is set once the keeper has completed the phase.
	Done bool `json:"done,omitempty"`
	// Error is why the last attempt failed.
	// +kubebuilder:validation:MaxLength=1024
	Error string `json:"error,omitempty"`
	// Unusable is set if Error means that the snapshot is missing or corrupt.
	Unusable bool `json:"unusable,omitempty"`
}

// RevertTask is the part of a revert that a keeper carries out. It is zero outside the phases Verifying
// and Writing.
type RevertTask struct {
	ID     string       `json:"id"`
	Phase  RevertPhase  `json:"phase"`
	Number uint64       `json:"number"`
	Time   string       `json:"time,omitempty"` // RFC 3339; empty means the snapshot itself
	Report RevertReport `json:"report,omitzero"`
}

// Active reports whether the revert keeps new pods from mounting the volume.
func (s *RevertStatus) Active() bool {
	return s.Phase != "" && s.Phase != RevertSucceeded && s.Phase != RevertFailed
}

// Target returns the name of the snapshot or the point in time. The other result is empty.
func (s *RevertStatus) Target() (snapshot, time string) {
	target, _, _ := strings.Cut(s.Request, "/")
	if strings.Contains(target, ":") {
		return "", target
	}
	return target, ""
}

// RevertTask returns what a keeper must do for the volume's revert.
func (o *VolumeObject) RevertTask() RevertTask {
	s := &o.Status.Revert
	i := slices.IndexFunc(s.Volumes, func(v RevertVolume) bool { return v.ID == o.ID() })
	if i < 0 || s.Phase != RevertVerifying && s.Phase != RevertWriting {
		return RevertTask{}
	}
	_, time := s.Target()
	return RevertTask{ID: s.ID, Phase: s.Phase, Number: s.Volumes[i].Number, Time: time, Report: s.Keeper}
}

// Reverts returns how many requests to revert the volume have been accepted or refused.
func (o *VolumeObject) Reverts() int {
	noted, _ := strconv.Atoi(o.Annotations[AnnotationReverts]) // 0 if it is missing
	return max(o.Status.Reverts, noted)
}

// Reverting reports whether a keeper owns the volume in order to revert it.
func (v *Volume) Reverting() bool { return v.Revert.ID != "" }
