package holder

import (
	"encoding/json"

	"github.com/remora-storage/remora/block"
)

// maxLine limits the length of a protocol line. INIT and its reply are each less than 200 bytes.
const maxLine = 16 << 10

// request is one request line from a sidecar.
type request struct {
	Op      string `json:"op"` // attach, offer, init, requests, ready, lost, disk or usage
	Volume  string `json:"volume,omitempty"`
	Session string `json:"session,omitempty"` // hexadecimal session ID, for offer, disk and usage
	Init    []byte `json:"init,omitempty"`
	Reply   []byte `json:"reply,omitempty"`
	// Requests, in an attach, asks for the request file. In an offer, it means that the file
	// precedes the FUSE descriptor.
	Requests bool          `json:"requests,omitempty"`
	Disk     block.Request `json:"disk,omitzero"`
}

// response is one response line to a sidecar. The response to attach also carries the FUSE
// descriptor.
type response struct {
	OK       bool   `json:"ok,omitempty"`
	Error    string `json:"error,omitempty"`
	Session  string `json:"session,omitempty"` // hexadecimal session ID
	State    State  `json:"state,omitempty"`   // Fresh or Ready
	Init     []byte `json:"init,omitempty"`
	Reply    []byte `json:"reply,omitempty"`
	Requests bool   `json:"requests,omitempty"` // the request file follows the FUSE descriptor
}

func (a response) err() error {
	if a.Error != "" {
		return &RefusedError{a.Error}
	}
	return nil
}

// RefusedError means that the holder rejected a request. Retrying does not help.
type RefusedError struct{ Why string }

func (e *RefusedError) Error() string { return "holder: " + e.Why }

func line(v any) ([]byte, error) {
	b, err := json.Marshal(v)
	return append(b, '\n'), err
}
