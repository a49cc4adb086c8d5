package spec

import (
	"fmt"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// setShip parses the log shipping interval and the retention of the shipped log.
func (c *Class) setShip(s v1alpha1.VolumeClassSpec) (ps []Problem) {
	read := func(p Problem, minimum, maximum time.Duration) time.Duration {
		d, err := time.ParseDuration(p.Value)
		switch {
		case p.Value == "":
			return 0
		case c.Engine == v1alpha1.EngineLocal:
			p.What, p.Allowed, p.Fix = "is set, but the local engine does not support buckets", "no shipping", "remove it"
		case s.Ship == "":
			p.What, p.Fix = "has no effect without spec.ship", `add ship: "5s", or remove it`
		case err != nil:
			p.What = "is not a duration in h, m or s"
		case d < minimum || d > maximum:
			p.What = "is out of range"
		default:
			return d
		}
		p.HasValue = true
		ps = append(ps, p)
		return 0
	}
	c.Ship = read(Problem{Key: "spec.ship", Value: s.Ship, Allowed: "from 1s to 1h",
		Fix: `use, for example, "5s", or omit the field`}, time.Second, time.Hour)
	c.ShipKeep = read(Problem{Key: "spec.shipKeep", Value: s.ShipKeep, Allowed: "from 1m to 720h",
		Fix: `use, for example, "48h", or omit the field for 24h`}, time.Minute, 720*time.Hour)
	return ps
}

func positiveDuration(text string) (time.Duration, error) {
	d, err := time.ParseDuration(text)
	if err == nil && d <= 0 {
		err = fmt.Errorf("duration %s is not positive", text)
	}
	return d, err
}
