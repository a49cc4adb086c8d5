package spec

import (
	"cmp"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// Standby is the part of spec.standby that a volume's owner applies.
type Standby struct {
	Enabled bool
	Lease   time.Duration // 0 means none
}

// String returns "off", "on" or the lease.
func (s Standby) String() string {
	if !s.Enabled {
		return "off"
	} else if s.Lease == 0 {
		return "on"
	}
	return s.Lease.String()
}

func parseStandby(text string) (s Standby, err error) {
	if s.Enabled = true; text != "on" {
		s.Lease, err = positiveDuration(text)
	}
	return s, err
}

// setStandby validates spec.standby.
func (c *Class) setStandby(s v1alpha1.VolumeClassSpec) (ps []Problem) {
	if s.Standby == nil {
		return nil
	}
	bad := func(field, value, what, allowed, fix string) {
		ps = append(ps, Problem{Key: "spec.standby" + field, Value: value, HasValue: value != "", What: what, Allowed: allowed, Fix: fix})
	}
	if s.Ship == "" {
		bad("", "", "needs spec.ship, because a standby follows the shipped log", "a class with ship", `add ship: "5s"`)
	}
	if s.Bucket.Local {
		bad("", "", "is combined with the local bucket, which would be lost with this cluster", "a bucket that both sites reach",
			"use spec.bucket.url")
	}
	if s.Standby.Warm && s.EvictAbove+s.EvictAfter != "" {
		bad(".warm", "true", "is combined with evictAbove or evictAfter, but a warm copy has all data", "one of them", "remove warm")
	}
	lease, err := time.ParseDuration(cmp.Or(s.Standby.Lease, "0s"))
	if s.Standby.Lease != "" && (err != nil || lease < 10*time.Second || lease > time.Hour) {
		bad(".lease", s.Standby.Lease, "is not a valid duration", "from 10s to 1h", `use, for example, "60s", or omit the field`)
	}
	c.Standby = Standby{Enabled: true, Lease: lease}
	return ps
}
