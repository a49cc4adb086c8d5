package spec

import (
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// minEvictAfter keeps eviction from competing with the writes that produce the data. Every eviction
// of new data needs a snapshot.
const minEvictAfter = time.Minute

func (c *Class) setEvictAbove(text string) []Problem {
	if text == "" {
		return nil
	}
	p := Problem{Key: "spec.evictAbove", Value: text, HasValue: true, Allowed: "a size of 16Mi or more",
		Fix: `use, for example, "10Gi", or omit the field to keep all data on disk`}
	switch n, bad := ParseSize(text); {
	case c.Engine == v1alpha1.EngineLocal:
		p.What, p.Allowed, p.Fix = "is set, but the local engine does not support buckets", "no evictAbove", "remove it"
	case bad != nil:
		p.What = bad.What
	case n < 16<<20:
		p.What = "is too small to hold an application's working set"
	default:
		c.EvictAbove = n
		return nil
	}
	return []Problem{p}
}

func (c *Class) setEvictAfter(text string) []Problem {
	if text == "" {
		return nil
	}
	p := Problem{Key: "spec.evictAfter", Value: text, HasValue: true, Allowed: "a duration of 1m or more, in h, m or s",
		Fix: `use, for example, "72h", or omit the field to evict only by size`}
	switch d, err := time.ParseDuration(text); {
	case c.Engine == v1alpha1.EngineLocal:
		p.What, p.Allowed, p.Fix = "is set, but the local engine does not support buckets", "no evictAfter", "remove it"
	case err != nil:
		p.What = "is not a duration"
	case d < minEvictAfter:
		p.What = "is so short that data in use would be evicted"
	default:
		c.EvictAfter = d
		return nil
	}
	return []Problem{p}
}
