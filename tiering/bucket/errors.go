package bucket

import (
	"errors"

	"github.com/remora-storage/remora/internal/readbudget"
)

// The kinds of bucket errors. Errors from this package and its endpoints wrap one of these or a
// context error.
//
// The text of ErrNoRoom must not change: controllers that predate error codes search for it in the
// messages of sidecars.
var (
	ErrNotFound    = errors.New("object not found")
	ErrExists      = errors.New("object already exists with different content")
	ErrChanged     = errors.New("object was modified concurrently")
	ErrNoBucket    = errors.New("bucket not found")
	ErrAddress     = errors.New("incorrect bucket URL")
	ErrDenied      = errors.New("bucket access denied")
	ErrExpired     = errors.New("bucket credentials have expired")
	ErrNoRoom      = errors.New("the bucket has no room")
	ErrSlowDown    = errors.New("bucket is throttling requests")
	ErrUnavailable = errors.New("bucket is unavailable")
	ErrDamaged     = errors.New("data was corrupted in transit")
	ErrConditions  = errors.New("bucket does not support conditional PUT")
)

// ErrCorrupt is a kind of ErrDamaged for an object that fails the server's checksum in the same way
// on every download. It is not retried.
var ErrCorrupt error = &specificError{ErrDamaged, "the stored object is corrupt: it does not match the server's checksum"}

// ErrStaleKey is a kind of ErrChanged for a server that refuses to create an object that it reports
// as missing. Only an unconditional PUT clears that state, and Remora sends none to a
// server that supports conditions.
var ErrStaleKey error = &specificError{ErrChanged, "the server reports the object as missing but refuses to " +
	"create it, as after its file was removed from the server's disk; if this repeats, upload any text under " +
	"this key with an S3 client (echo x | aws s3 cp - s3://BUCKET/PREFIX/KEY), then run remora bucket repair"}

// specificError is a special case of a sentinel error, with its own text.
type specificError struct {
	kind error
	text string
}

func (e *specificError) Error() string { return e.text }
func (e *specificError) Unwrap() error { return e.kind }

// Temporary reports whether the same call may succeed later without intervention.
func Temporary(err error) bool {
	return retried(err) || errors.Is(err, ErrNoRoom) || errors.Is(err, readbudget.ErrExhausted)
}

// retried reports whether Bucket retries err automatically.
func retried(err error) bool {
	for _, transient := range []error{ErrUnavailable, ErrSlowDown, ErrExpired, ErrDamaged} {
		if errors.Is(err, transient) {
			return !errors.Is(err, ErrCorrupt)
		}
	}
	return false
}
