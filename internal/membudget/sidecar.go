package membudget

const (
	// leastBytes and volumeBytes are what a sidecar needs for itself and for each busy volume.
	leastBytes  = 64 << 20
	volumeBytes = 12 << 20
	// shipBytes is what a volume needs in addition if it ships its log.
	shipBytes = 128 << 20
	// ampleBytes lets a single volume run at full speed.
	ampleBytes = 256 << 20

	// The buffers of a mount's FUSE requests and replies take between these sizes.
	minMountBytes = 5 << 20
	maxMountBytes = 32 << 20
	// ownerBytes is about the memory of a volume's statistics, and of the buffers for followers that lag.
	ownerBytes = 2 << 20
)

// Sidecar describes the volumes that a sidecar serves. Admission and the sidecar itself derive their
// figures from it.
type Sidecar struct {
	Volumes int
	Shipped int // how many of the volumes ship their log
}

// Add counts a volume.
func (s *Sidecar) Add(shipped bool) {
	if s.Volumes++; shipped {
		s.Shipped++
	}
}

// Minimum returns the lowest memory limit at which all volumes can be busy.
func (s Sidecar) Minimum() int64 {
	return leastBytes + int64(s.Volumes)*volumeBytes + s.shipping()
}

// Default returns the memory limit of a Guaranteed pod's sidecar. A sidecar without a limit keeps to it, too.
func (s Sidecar) Default() int64 { return max(s.Minimum(), ampleBytes+s.shipping()) }

func (s Sidecar) shipping() int64 { return int64(s.Shipped) * shipBytes }

// Budget returns the sidecar's budget under a memory limit, and the bytes that it has reserved for the
// buffers of each mount.
func (s Sidecar) Budget(limit int64) (b *Budget, mountBytes int64) {
	volumes := int64(max(s.Volumes, 1))
	mountBytes = min(max((limit-baseBytes-s.shipping())/3/volumes, minMountBytes), maxMountBytes)
	b = New(limit)
	b.Reserve(s.shipping() + volumes*(mountBytes+ownerBytes))
	return b, mountBytes
}
