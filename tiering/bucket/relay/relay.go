// Package relay forwards bucket requests through a keeper, which has the bucket credentials. The
// keeper prefixes every key with tenant/NAMESPACE/, taken from the caller's certificate, so no
// request can reach another tenant's objects.
//
// FORMAT.md specifies the protocol.
package relay

import (
	"encoding/json"
	"net/http"
	"time"

	"github.com/remora-storage/remora/tiering/bucket"
)

// Service is the TLS server name of the relay, and appears in the keeper's certificate. It is not a
// valid namespace name.
const Service = "bucket.remora.dev"

const (
	header   = "Remora-Bucket"
	maxRange = 16 << 20 // maximum size of one get, which the keeper buffers in memory
	// requestTimeout ends requests that the other side has abandoned. A stalled bucket is detected
	// much earlier.
	requestTimeout = 15 * time.Minute
)

type request struct {
	Op     string      `json:"op"` // see FORMAT.md
	Class  string      `json:"class"`
	Key    string      `json:"key"`
	Same   bucket.ETag `json:"same,omitempty"`
	Offset int64       `json:"offset,omitempty"`
	Length int64       `json:"length,omitempty"`
	CRC32C uint32      `json:"crc32c,omitempty"`
	Token  string      `json:"token,omitempty"`
}

type response struct {
	Info  bucket.Info `json:"info"`
	Kind  string      `json:"kind,omitempty"` // error kind; see kinds
	Error string      `json:"error,omitempty"`

	Protection bucket.Protection `json:"protection,omitzero"`
	Objects    []bucket.Object   `json:"objects,omitempty"`
	Tenants    []string          `json:"tenants,omitempty"`
	Token      string            `json:"token,omitempty"`
	Paused     bool              `json:"paused,omitempty"`
}

func (a response) err() error {
	if a.Error == "" {
		return nil
	}
	return relayedError{a.Kind, a.Error}
}

// kinds maps wire names to the sentinel errors that survive relaying.
func kinds() map[string]error {
	return map[string]error{
		"not_found": bucket.ErrNotFound, "exists": bucket.ErrExists, "changed": bucket.ErrChanged,
		"no_bucket": bucket.ErrNoBucket, "address": bucket.ErrAddress, "denied": bucket.ErrDenied,
		"expired": bucket.ErrExpired, "no_room": bucket.ErrNoRoom, "slow_down": bucket.ErrSlowDown,
		"unavailable": bucket.ErrUnavailable, "damaged": bucket.ErrDamaged, "conditions": bucket.ErrConditions,
	}
}

func setHeader(h http.Header, message any) {
	text, _ := json.Marshal(message) // cannot fail for strings and numbers
	h.Set(header, string(text))
}

// relayedError is an error that the keeper returned.
type relayedError struct{ kind, text string }

func (e relayedError) Error() string { return e.text }
func (e relayedError) Unwrap() error { return kinds()[e.kind] }
