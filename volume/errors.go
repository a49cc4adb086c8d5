package volume

import "errors"

// Errors that a store of Volume objects returns.
var (
	// ErrNotFound means that the object does not exist.
	ErrNotFound = errors.New("not found")
	// ErrConflict means that the object already exists, or was modified since it was read.
	ErrConflict = errors.New("conflicting update")
)

// Errors of the Volume store that sidecars and keepers use, in dev mode and through a node plugin.
var (
	// ErrNoSuchVolume means that the volume does not exist.
	ErrNoSuchVolume = errors.New("no such volume")
	// ErrStaleGeneration means that the object has changed since it was read, and must be read again.
	ErrStaleGeneration = errors.New("the Volume object was modified concurrently")
)
