package podsocket

// epochBits is the part of an owner's generation that holds the epoch.
const epochBits = 32

// OwnerGeneration returns the generation that a possible owner of a volume sees. It also increases with each
// epoch that is taken from a grant, which does not change the Volume object.
func OwnerGeneration(generation, epoch uint64) uint64 { return generation<<epochBits + epoch }

// Newer reports whether the generation a is later than b. Either can be an OwnerGeneration, because a keeper
// is a possible owner only while the volume has remote mounts.
func Newer(a, b uint64) bool {
	switch ownerA, ownerB := a>>epochBits > 0, b>>epochBits > 0; {
	case ownerA && !ownerB:
		a >>= epochBits
	case ownerB && !ownerA:
		b >>= epochBits
	}
	return a > b
}
