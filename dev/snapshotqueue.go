package dev

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

// Snapshot is what a sidecar says of one.
type Snapshot struct {
	Number  uint64    `json:"number"` // 0: it waits for the bucket
	Name    string    `json:"name"`
	Time    time.Time `json:"time"`
	Bytes   int64     `json:"bytes"`             // of content
	Sent    int64     `json:"sent"`              // bytes that were uploaded for it
	Deleted []uint64  `json:"deleted,omitempty"` // older ones, beyond what the class keeps
	Warning string    `json:"warning,omitempty"` // what went wrong after it was stored
	Error   string    `json:"error,omitempty"`   // why it waits
}

// Snapshots are those of a volume that a pod of the remora dev on Dir has mounted.
type Snapshots struct{ Dir, Volume string }

// Take returns when a snapshot is on the node's disk. The name may be empty. With full, everything is sent.
func (s Snapshots) Take(ctx context.Context, name string, full bool) (made Snapshot, err error) {
	query := url.Values{"name": {name}, "full": {strconv.FormatBool(full)}, "wait": {"false"}}
	err = s.call(ctx, http.MethodPost, query, &made)
	return made, err
}

// Wait returns when it is in the bucket, or an attempt at that has failed.
func (s Snapshots) Wait(ctx context.Context, name string) (stored Snapshot, err error) {
	err = s.call(ctx, http.MethodGet, url.Values{"name": {name}, "wait": {"true"}}, &stored)
	return stored, err
}

// Waiting are those that are not in the bucket yet.
func (s Snapshots) Waiting(ctx context.Context) (waiting []Snapshot, err error) {
	err = s.call(ctx, http.MethodGet, nil, &waiting)
	return waiting, err
}

// Cancel gives up one of them.
func (s Snapshots) Cancel(ctx context.Context, name string) error {
	return s.call(ctx, http.MethodDelete, url.Values{"name": {name}}, &struct{}{})
}

func (s Snapshots) call(ctx context.Context, method string, query url.Values, result any) error {
	var b bytes.Buffer
	path := "/volumes/" + url.PathEscape(s.Volume) + "/snapshots?" + query.Encode()
	if err := callSupervisor(ctx, s.Dir, method, path, &b); err != nil {
		return err
	}
	return json.Unmarshal(b.Bytes(), result)
}

// passSnapshots passes a request on to the sidecar of the volume's pod, with what the class keeps.
func (s *supervisor) passSnapshots(r *http.Request) (json.RawMessage, error) {
	o, err := s.volume(r.Context(), r.PathValue("volume"))
	if err != nil {
		return nil, err
	}
	for _, p := range s.pods() {
		for _, v := range p.spec.Volumes {
			if p.namespace != o.Namespace || p.object(v.Name) != o.Name {
				continue
			}
			query := r.URL.Query()
			query.Set("volume", o.Name)
			query.Set("keep", strconv.Itoa(v.KeepSnapshots))
			path := "/snapshots?"
			if r.Method == http.MethodGet {
				path = "/snapshots/status?"
			}
			var b bytes.Buffer
			err := call(r.Context(), s.layout.sidecar(p.title), r.Method, path+query.Encode(), &b)
			return b.Bytes(), err
		}
	}
	return nil, fmt.Errorf("volume %s: no pod of this remora dev uses it, and snapshots require a mounted "+
		"volume", r.PathValue("volume"))
}
