package store

// ErrDamaged is the former name of ErrCorrupt.
//
// Deprecated: use ErrCorrupt.
var ErrDamaged = ErrCorrupt

// GiveUp is the former name of Abort.
//
// Deprecated: use Abort.
func (f *Frozen) GiveUp(why error) { f.Abort(why) }
