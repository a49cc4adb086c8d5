package pack

import "errors"

// ErrDamaged: an object is not what was written under its name.
var ErrDamaged = errors.New("object is corrupt or stored under the wrong name")

// ErrWrongKey: an object was sealed with another key than the one that is here.
var ErrWrongKey = errors.New("object is encrypted with a different key")

// ErrNewer: a newer release wrote the object, in a format that this one does not read.
var ErrNewer = errors.New("object was written by a newer version of remora; upgrade to read it")
