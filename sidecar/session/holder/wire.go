package holder

import (
	"encoding/json"
	"errors"
	"fmt"

	"github.com/remora-storage/remora/internal/block"
)

// maxLine limits the length of a protocol line. INIT and its reply are each less than 200 bytes.
const maxLine = 16 << 10

// request is one request line from a sidecar.
type request struct {
	Op      string `json:"op"` // attach, offer, init, requests, ready, lost, disk, usage or locks
	Volume  string `json:"volume,omitempty"`
	Session string `json:"session,omitempty"` // hexadecimal session ID, for offer, disk and usage
	Init    []byte `json:"init,omitempty"`
	Reply   []byte `json:"reply,omitempty"`
	// Requests, in an attach, asks for the request file. In an offer, it means that the file
	// precedes the FUSE descriptor.
	Requests bool          `json:"requests,omitempty"`
	Disk     block.Request `json:"disk,omitzero"`
	// Syncfs, in an attach, means that the sidecar serves SYNCFS. An offer repeats the response to
	// the attach.
	Syncfs bool `json:"syncfs,omitempty"`
}

// response is one response line to a sidecar. The response to attach also carries the FUSE
// descriptor.
type response struct {
	OK       bool   `json:"ok,omitempty"`
	Error    string `json:"error,omitempty"`
	Code     Code   `json:"code,omitempty"`    // classifies Error
	Session  string `json:"session,omitempty"` // hexadecimal session ID
	State    State  `json:"state,omitempty"`   // Fresh, Stubbed or Ready
	Init     []byte `json:"init,omitempty"`
	Reply    []byte `json:"reply,omitempty"`
	Requests bool   `json:"requests,omitempty"` // the request file follows the FUSE descriptor
	Syncfs   bool   `json:"syncfs,omitempty"`   // sync(2) and syncfs(2) reach the sidecar
	// DirectWrites means that the kernel can erase an append in the page cache (appends.go).
	DirectWrites bool `json:"directWrites,omitempty"`
}

func (a response) err() error {
	if a.Error != "" {
		return &RefusedError{Why: a.Error, Code: a.Code}
	}
	return nil
}

// RefusedError means that the holder rejected a request. Retrying does not help.
type RefusedError struct {
	Why  string
	Code Code // empty if the holder predates codes
}

func (e *RefusedError) Error() string { return "holder: " + e.Why }

// Code is the reason for which a holder rejects a request.
type Code string

// The codes.
const (
	CodeInvalid       Code = "invalid"       // the request is malformed or out of order
	CodeUnsupported   Code = "unsupported"   // this holder does not offer the operation
	CodeUnknownVolume Code = "unknownVolume" // the pod has no such mount
	CodeBusy          Code = "busy"          // another sidecar serves the mount
	CodeStaleSession  Code = "staleSession"  // the FUSE connection has been replaced
	CodeDeviceLost    Code = "deviceLost"    // a raw disk cannot be served again
	CodeFailed        Code = "failed"        // any other error
)

// Reject returns an error that the server sends with the given code. It is meant for Config.Other.
func Reject(code Code, format string, args ...any) error {
	return codedError{code, fmt.Sprintf(format, args...)}
}

type codedError struct {
	code Code
	text string
}

func (e codedError) Error() string { return e.text }

// rejection encodes the error of a request.
func rejection(err error) response {
	a := response{Error: err.Error(), Code: CodeFailed}
	if coded, ok := errors.AsType[codedError](err); ok {
		a.Code = coded.code
	}
	return a
}

func decodeRequest(text []byte) (request, error) {
	var r request
	if err := json.Unmarshal(text, &r); err != nil {
		return r, Reject(CodeInvalid, "%v", err)
	}
	return r, nil
}

func line(v any) ([]byte, error) {
	b, err := json.Marshal(v)
	return append(b, '\n'), err
}
