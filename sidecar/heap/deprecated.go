package heap

const (
	// Rest is the former name of IdlePercent.
	//
	// Deprecated: use IdlePercent.
	Rest = IdlePercent

	// Room is the former name of Headroom.
	//
	// Deprecated: use Headroom.
	Room = Headroom
)

// Keep is the former name of Tune.
//
// Deprecated: use Tune.
func Keep() (stop func()) { return Tune() }
