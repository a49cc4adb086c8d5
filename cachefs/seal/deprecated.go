package seal

// ErrDamaged is the former name of ErrCorrupt.
//
// Deprecated: use ErrCorrupt.
var ErrDamaged = ErrCorrupt
