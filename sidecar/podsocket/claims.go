package podsocket

import (
	"encoding/json"

	"github.com/remora-storage/remora/webhook/spec"
)

// Claim is a pod volume that belongs to a PersistentVolumeClaim. The sidecar gets it from the node
// plugin, because the claim may not exist yet when the sidecar's immutable arguments are written.
type Claim struct {
	Name        string            `json:"name"` // name of the PersistentVolumeClaim
	Flag        string            `json:"flag"` // see spec.Volume.Flag
	Bucket      spec.BucketUse    `json:"bucket,omitzero"`
	TracePolicy *spec.TracePolicy `json:"tracePolicy,omitempty"`
	// Guest means that another pod's sidecar serves the volume. The node plugin clears it when it
	// makes this pod the owner.
	Guest bool `json:"standby,omitempty"`
	// SkipFSGroup means that the pod's fsGroup does not apply, because the pod only reads the volume
	// or found it in use.
	SkipFSGroup bool `json:"skipFSGroup,omitempty"`
}

// NewClaim encodes a volume that has a claim.
func NewClaim(v spec.Volume) Claim {
	return Claim{Name: v.Claim, Flag: v.Flag(), Bucket: v.Bucket, TracePolicy: v.TracePolicy}
}

// Volume is the inverse of NewClaim.
func (c Claim) Volume() (spec.Volume, error) {
	v, err := spec.ParseVolumeFlag(c.Flag)
	v.Claim, v.Bucket, v.TracePolicy = c.Name, c.Bucket, c.TracePolicy
	return v, err
}

// OwnerSettings encodes the settings of a volume for status.ownerSettings, as a Claim in JSON.
func OwnerSettings(v spec.Volume) string {
	text, _ := json.Marshal(NewClaim(v)) // a Claim always encodes
	return string(text)
}

// ParseOwnerSettings is the inverse of OwnerSettings.
func ParseOwnerSettings(text string) (spec.Volume, error) {
	var c Claim
	if err := json.Unmarshal([]byte(text), &c); err != nil {
		return spec.Volume{}, err
	}
	return c.Volume()
}
