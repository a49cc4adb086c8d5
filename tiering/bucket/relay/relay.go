// Package relay carries requests to a bucket through a keeper, which has the credentials. The keeper puts
// tenant/NAMESPACE/ before every key, from the caller's certificate, so no request can name another tenant's.
//
// It is HTTP over mutual TLS at the port of peers: POST /, with a request as JSON in the header Remora-Bucket,
// and the answer likewise. Bodies are the content of objects.
package relay

import (
	"encoding/json"
	"net/http"
	"time"

	"github.com/remora-storage/remora/tiering/bucket"
)

// Service is the name in the TLS hello, and in the keeper's certificate. No namespace has such a name.
const Service = "bucket.remora.dev"

const (
	header   = "Remora-Bucket"
	maxRange = 16 << 20 // of one get: the keeper has it in memory
	// requestTime ends what the other side has forgotten. A bucket that stalls is given up much earlier.
	requestTimeout = 15 * time.Minute
)

type request struct {
	Op     string      `json:"op"` // put, get, head or delete
	Class  string      `json:"class"`
	Key    string      `json:"key"`
	Same   bucket.ETag `json:"same,omitempty"`
	Offset int64       `json:"offset,omitempty"`
	Length int64       `json:"length,omitempty"`
	CRC32C uint32      `json:"crc32c,omitempty"`
}

type response struct {
	Info  bucket.Info `json:"info"`
	Kind  string      `json:"kind,omitempty"` // of the error
	Error string      `json:"error,omitempty"`
}

// kinds are the errors that keep their meaning on the way.
func kinds() map[string]error {
	return map[string]error{
		"not_found": bucket.ErrNotFound, "exists": bucket.ErrExists, "changed": bucket.ErrChanged,
		"no_bucket": bucket.ErrNoBucket, "address": bucket.ErrAddress, "denied": bucket.ErrDenied,
		"expired": bucket.ErrExpired, "no_room": bucket.ErrNoRoom, "slow_down": bucket.ErrSlowDown,
		"unavailable": bucket.ErrUnavailable, "damaged": bucket.ErrDamaged, "conditions": bucket.ErrConditions,
	}
}

func setHeader(h http.Header, message any) {
	text, _ := json.Marshal(message) // of strings and numbers
	h.Set(header, string(text))
}

// relayedError is what the keeper has said.
type relayedError struct{ kind, text string }

func (e relayedError) Error() string { return e.text }
func (e relayedError) Unwrap() error { return kinds()[e.kind] }
