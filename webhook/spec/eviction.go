package spec

import (
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/api/resource"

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

// Eviction holds the limits beyond which a replica evicts data. Zero means no limit.
type Eviction struct {
	Above int64         // bytes of content
	After time.Duration // time since the last read or write, in whole seconds
}

// EvictionOf returns the limits of a class. An invalid value counts as no limit.
func EvictionOf(s v1alpha1.VolumeClassSpec) Eviction {
	c := Class{Engine: s.Engine}
	c.setEvictAbove(s.EvictAbove)
	c.setEvictAfter(s.EvictAfter)
	return Eviction{c.EvictAbove, c.EvictAfter.Truncate(time.Second)}
}

// Eviction returns the limits that the volume's class had when the pod was created.
func (v Volume) Eviction() Eviction { return Eviction{v.EvictAbove, v.Bucket.EvictAfter} }

// Enabled reports whether either limit is set.
func (e Eviction) Enabled() bool { return e != Eviction{} }

// String returns the limits that are set, as in "evictAbove 10Gi, evictAfter 24h0m0s".
func (e Eviction) String() string {
	var set []string
	if e.Above > 0 {
		set = append(set, "evictAbove "+resource.NewQuantity(e.Above, resource.BinarySI).String())
	}
	if e.After > 0 {
		set = append(set, "evictAfter "+e.After.String())
	}
	return strings.Join(set, ", ")
}
