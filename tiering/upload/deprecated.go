package upload

// ErrLacking is the former name of ErrMissingBlocks.
//
// Deprecated: use ErrMissingBlocks.
var ErrLacking = ErrMissingBlocks
