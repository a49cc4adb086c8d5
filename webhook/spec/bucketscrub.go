package spec

import (
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// setBucketScrub validates the budget for the verification of packs.
func (c *Class) setBucketScrub(s v1alpha1.BucketScrub) (ps []Problem) {
	if s.Every != "" && s.Every != v1alpha1.ScrubNever && s.Interval() < time.Second {
		ps = append(ps, Problem{Key: "spec.bucketScrub.every", Value: s.Every, HasValue: true,
			What: "is not a positive duration in h, m or s", Allowed: `1s or more, or "never"`,
			Fix: `use, for example, "168h", or omit the field for 720h`})
	}
	if s.Rate != "" && s.Rate.BytesPerSecond() == 0 {
		ps = append(ps, Problem{Key: "spec.bucketScrub.rate", Value: string(s.Rate), HasValue: true,
			What: "is not a rate", Allowed: "a whole number of Mi or Gi per second",
			Fix: `use, for example, "32Mi", or omit the field for 8Mi`})
	}
	c.BucketScrub = s
	return ps
}
