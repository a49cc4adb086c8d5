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

// Snapshot is a sidecar's description of a snapshot.
type Snapshot struct {
	Number  uint64    `json:"number"` // 0 while the snapshot is waiting for upload
	Name    string    `json:"name"`
	Time    time.Time `json:"time"`
	Bytes   int64     `json:"bytes"`             // size of the content
	Sent    int64     `json:"sent"`              // bytes uploaded for this snapshot
	Deleted []uint64  `json:"deleted,omitempty"` // older snapshots deleted by the class's retention
	Warning string    `json:"warning,omitempty"` // error that occurred after the upload
	Error   string    `json:"error,omitempty"`   // why the snapshot is not uploaded yet
}

// Snapshots is a client for the snapshots of a volume that is mounted in the `remora dev` on Dir.
type Snapshots struct{ Dir, Volume string }

// Take takes a snapshot and returns once it is on the node's disk. name may be empty. If full is
// set, the upload reuses no earlier data.
func (s Snapshots) Take(ctx context.Context, name string, full bool) (made Snapshot, err error) {
	query := url.Values{"name": {name}, "full": {strconv.FormatBool(full)}, "wait": {"false"}}
	err = s.call(ctx, http.MethodPost, query, &made)
	return made, err
}

// Wait returns once the named snapshot is in the bucket, or an upload attempt has failed.
func (s Snapshots) Wait(ctx context.Context, name string) (stored Snapshot, err error) {
	err = s.call(ctx, http.MethodGet, url.Values{"name": {name}, "wait": {"true"}}, &stored)
	return stored, err
}

// Waiting returns the snapshots that are not uploaded yet.
func (s Snapshots) Waiting(ctx context.Context) (waiting []Snapshot, err error) {
	err = s.call(ctx, http.MethodGet, nil, &waiting)
	return waiting, err
}

// Cancel discards a snapshot that is waiting for upload.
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

// passSnapshots forwards a snapshot request to the sidecar of the volume's pod, adding the number
// of snapshots that the class retains.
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
			err := call(r.Context(), s.layout.sidecar(s.layout.snapshotServer(r.Context(), p.namespace, p.name, o.Name)), r.Method, path+query.Encode(), &b)
			return b.Bytes(), err
		}
	}
	return nil, fmt.Errorf("volume %s: no pod of this remora dev uses it, and snapshots require a mounted "+
		"volume", r.PathValue("volume"))
}
