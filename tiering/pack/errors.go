package pack

import "errors"

// ErrDamaged means that an object differs from what was written under its name.
var ErrDamaged = errors.New("object is corrupt or stored under the wrong name")

// ErrWrongKey means that an object was encrypted with a different key than the one provided.
var ErrWrongKey = errors.New("object is encrypted with a different key")

// ErrNewer means that a newer release wrote the object in a format that this release cannot read.
var ErrNewer = errors.New("object was written by a newer version of remora; upgrade to read it")

// ErrTooLarge means that a snapshot or a catalog would exceed a limit of the format. A retry cannot help.
var ErrTooLarge = errors.New("size limit of the bucket format reached")
