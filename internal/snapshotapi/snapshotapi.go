// Package snapshotapi defines the snapshot requests that a sidecar serves. They arrive on its socket
// from dev mode, or through the node plugin from the controller. Both paths encode a Request as an
// HTTP route and a result as a Reply, which is what every release sends and understands.
package snapshotapi

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Op is an operation. Its value is the method and path of its route.
type Op string

// The operations, and the fields of Request that each uses in addition to Volume.
const (
	Create  Op = "POST /snapshots"        // take a snapshot: Name, Schedule, Hold, Full, Keep, Wait
	Status  Op = "GET /snapshots/status"  // get a snapshot (Name, Wait), or list the pending uploads
	Cancel  Op = "DELETE /snapshots"      // cancel a pending upload: Name
	Hold    Op = "POST /snapshots/hold"   // pause writes: Limit
	Release Op = "DELETE /snapshots/hold" // resume writes: Hold
)

// Ops returns all operations.
func Ops() []Op { return []Op{Create, Status, Cancel, Hold, Release} }

// Verb returns the name of the operation in spans.
func (o Op) Verb() string {
	return map[Op]string{Create: "create", Status: "status", Cancel: "cancel", Hold: "hold", Release: "release"}[o]
}

// Request is one call of the API.
type Request struct {
	Op       Op
	Volume   string
	Name     string        // of the snapshot
	Schedule string        // the schedule that requests the snapshot, if any
	Hold     string        // Result.Hold of an earlier request
	Limit    time.Duration // after which a hold expires
	Keep     int           // snapshots to retain; 0 means all
	Full     bool          // upload everything instead of the changes
	Wait     bool          // respond when the upload has ended
}

// Route is an encoded Request. The node plugin forwards it without decoding it, so that it passes
// on the parameters of newer releases.
type Route struct {
	Method string `json:"method"`
	Path   string `json:"path"` // includes the query
}

// Route encodes the request.
func (r Request) Route() Route {
	query := url.Values{"volume": {r.Volume}, "name": {r.Name}, "schedule": {r.Schedule}, "hold": {r.Hold},
		"limit": {r.Limit.String()}, "keep": {strconv.Itoa(r.Keep)},
		"full": {strconv.FormatBool(r.Full)}, "wait": {strconv.FormatBool(r.Wait)}}
	method, path, _ := strings.Cut(string(r.Op), " ")
	return Route{method, path + "?" + query.Encode()}
}

// Request decodes the route. It returns ErrInvalid if the route is malformed or unknown.
func (r Route) Request() (Request, error) {
	path, text, _ := strings.Cut(r.Path, "?")
	op := Op(r.Method + " " + path)
	query, err := url.ParseQuery(text)
	if err != nil || !slices.Contains(Ops(), op) {
		return Request{}, fmt.Errorf("%w: %s %s; restart the pod to upgrade its sidecar", ErrInvalid, r.Method, r.Path)
	}
	return Parse(op, query.Get)
}

// Parse builds a request from its parameters. Create waits unless wait is "false".
func Parse(op Op, get func(parameter string) string) (r Request, err error) {
	r = Request{Op: op, Volume: get("volume"), Name: get("name"), Schedule: get("schedule"), Hold: get("hold"),
		Full: get("full") == "true", Wait: get("wait") == "true" || op == Create && get("wait") != "false"}
	if r.Keep, err = strconv.Atoi(cmp.Or(get("keep"), "0")); err != nil {
		return r, fmt.Errorf("%w: parameter keep must be a number, not %q", ErrInvalid, get("keep"))
	}
	if r.Limit, err = time.ParseDuration(cmp.Or(get("limit"), "0")); err != nil {
		return r, fmt.Errorf("%w: limit %q: must be a duration, for example 5s", ErrInvalid, get("limit"))
	}
	return r, nil
}

// Result holds the fields of a response that a coordinator of several snapshots needs.
type Result struct {
	Hold  string    `json:"hold,omitempty"`  // the ID of a new hold
	Phase string    `json:"phase,omitempty"` // of the snapshot
	Time  time.Time `json:"time,omitzero"`   // the snapshot's point in time
	Error string    `json:"error,omitempty"` // why the request or the last upload failed
	// ErrorCode classifies Error. Sidecars that predate it omit it.
	ErrorCode Code `json:"errorCode,omitempty"`
}

// Reply is an encoded response: an HTTP status code and a JSON body.
type Reply struct {
	Code int    `json:"code"`
	Body []byte `json:"body"`
}

// NewReply encodes a response.
func NewReply[T any](code int, result T) Reply {
	body, _ := json.Marshal(result) // results are plain data
	return Reply{code, append(body, '\n')}
}

// Result decodes the reply. If the sidecar refused the request, the error has its message and matches
// the error of its code.
func (r Reply) Result() (Result, error) {
	var result Result
	err := json.Unmarshal(r.Body, &result)
	if r.Code == http.StatusOK {
		return result, err
	}
	text := cmp.Or(result.Error, http.StatusText(r.Code))
	return result, codedError{cmp.Or(result.ErrorCode, releasedCode(r.Code, text)), text}
}

// Err returns the error of the last upload, or nil.
func (r Result) Err() error {
	if r.Error == "" {
		return nil
	}
	return codedError{cmp.Or(r.ErrorCode, releasedCode(http.StatusOK, r.Error)), r.Error}
}
