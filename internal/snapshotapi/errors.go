package snapshotapi

import (
	"errors"
	"net/http"
	"strings"
)

// Code classifies an error. A receiver treats an unknown code like CodeFailed.
type Code string

// Error codes.
const (
	CodeInvalid    Code = "invalid"     // the request is malformed
	CodeNotFound   Code = "not_found"   // the sidecar does not know the volume or the snapshot
	CodeConflict   Code = "conflict"    // the name is taken, the queue is full, or a hold is in the way or has ended
	CodeBucketFull Code = "bucket_full" // the bucket or the tenant's budget has no free space
	CodeFailed     Code = "failed"      // any other error
)

// The errors that match the codes on which a caller acts.
var (
	ErrInvalid    = errors.New("invalid snapshot request")
	ErrNotFound   = errors.New("not found")
	ErrBucketFull = errors.New("the bucket is full")
)

// Status returns the HTTP status of a refusal with this code.
func (c Code) Status() int {
	switch c {
	case CodeInvalid:
		return http.StatusBadRequest
	case CodeNotFound:
		return http.StatusNotFound
	case CodeConflict:
		return http.StatusConflict
	}
	return http.StatusInternalServerError
}

// codedError is an error that a sidecar sent.
type codedError struct {
	code Code
	text string
}

func (e codedError) Error() string { return e.text }

func (e codedError) Unwrap() error {
	switch e.code {
	case CodeInvalid:
		return ErrInvalid
	case CodeNotFound:
		return ErrNotFound
	case CodeBucketFull:
		return ErrBucketFull
	}
	return nil
}

// releasedCode derives the code of an error from a released sidecar, which sends only an HTTP status
// and a text. It is the only place that interprets a sidecar's text.
func releasedCode(status int, text string) Code {
	for _, code := range []Code{CodeInvalid, CodeNotFound, CodeConflict} {
		if code.Status() == status {
			return code
		}
	}
	if strings.Contains(text, "the bucket has no room") {
		return CodeBucketFull
	}
	return CodeFailed
}
