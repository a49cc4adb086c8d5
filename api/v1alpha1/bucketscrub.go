package v1alpha1

import (
	"cmp"
	"time"
)

// BucketScrub is the budget for the background verification of a volume's packs in the bucket.
type BucketScrub struct {
	// Every is the time from the start of one pass over all packs to the start of the next, such as
	// "168h", or "never". Empty means 720h.
	// +kubebuilder:validation:Pattern=`^(never|([0-9]{1,5}[hms])+)$`
	Every string `json:"every,omitempty"`
	// Rate limits the bytes per second that are downloaded for each volume, such as "32Mi". Empty means 8Mi.
	// +kubebuilder:validation:Pattern=`^[1-9][0-9]{0,5}[MG]i$`
	Rate Rate `json:"rate,omitempty"`
}

// ScrubNever is the value of BucketScrub.Every that disables the verification.
const ScrubNever = "never"

// WithDefaults fills in the fields that are empty.
func (s BucketScrub) WithDefaults() BucketScrub {
	return BucketScrub{Every: cmp.Or(s.Every, "720h"), Rate: cmp.Or(s.Rate, "8Mi")}
}

// Interval returns Every as a duration, or 0 if it is empty, invalid or ScrubNever.
func (s BucketScrub) Interval() time.Duration {
	d, _ := time.ParseDuration(s.Every)
	return max(d, 0)
}
