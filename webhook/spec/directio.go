package spec

import "github.com/remora-storage/remora/api/v1alpha1"

// setDirectIO sets whether the direct requests of one thread run concurrently.
func (c *Class) setDirectIO(s v1alpha1.VolumeClassSpec) []Problem {
	p := Problem{Key: "spec.directIO", Value: string(s.DirectIO), HasValue: true}
	switch {
	case s.DirectIO == "":
		return nil
	case s.Engine == v1alpha1.EngineLocal:
		p.What = "is set, but the local engine uses the node's file system directly"
		p.Allowed, p.Fix = "no directIO", "remove it"
	case s.DirectIO == v1alpha1.DirectIOSerial || s.DirectIO == v1alpha1.DirectIOConcurrent:
		c.ConcurrentDirectIO = s.DirectIO == v1alpha1.DirectIOConcurrent
		c.SerialDirectIO = !c.ConcurrentDirectIO
		return nil
	default:
		p.What, p.Allowed = "is unknown", `"serial", "concurrent"`
		p.Fix = didYouMean(p.Value, []string{"serial", "concurrent"},
			`use "serial" for one request per thread, or "concurrent"`)
	}
	return []Problem{p}
}
