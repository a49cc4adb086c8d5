package spec

import "github.com/remora-storage/remora/api/v1alpha1"

// setDurability sets when the changes to a volume become durable.
func (c *Class) setDurability(s v1alpha1.VolumeClassSpec) []Problem {
	p := Problem{Key: "spec.durability", Value: string(s.Durability), HasValue: true,
		Fix: `use "fsync", or omit the field`}
	switch {
	case s.Durability == "" || s.Durability == v1alpha1.DurabilityFsync:
		return nil
	case s.Durability != v1alpha1.DurabilityWrite:
		p.What, p.Allowed = "is unknown", `"fsync", "write"`
		// The closest spelling is no guide: "sync" usually means "write".
		p.Fix = `use "write" if changes must be durable without fsync, and "fsync" otherwise`
	case s.Engine == v1alpha1.EngineLocal:
		p.What, p.Allowed = "is not supported by the local engine", `"fsync"`
	default:
		c.SyncWrites = true
		return nil
	}
	return []Problem{p}
}
