package volume

import "errors"

// Errors that a store of Volume objects returns.
var (
	// ErrNotFound means that the object does not exist.
	ErrNotFound = errors.New("not found")
	// ErrConflict means that the object already exists, or was modified since it was read.
	ErrConflict = errors.New("conflicting update")
)
