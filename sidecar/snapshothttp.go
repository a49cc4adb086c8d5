package sidecar

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/snapshot"
)

// serveSnapshots answers, each with ?volume=NAME:
//
//	POST   /snapshots         [name, schedule, hold, full=true, keep, wait=false]: snapshot.Status
//	GET    /snapshots/status  those that wait; with name [wait=true]: that one
//	DELETE /snapshots         name: gives up one that waits
//	POST   /snapshots/hold    limit: {"hold": ID}
//	DELETE /snapshots/hold    hold
func (s *sidecar) serveSnapshots(mux *http.ServeMux) {
	for pattern, serve := range map[string]func(snapshotCall) (any, error){
		"POST /snapshots": snapshotCall.create, "GET /snapshots/status": snapshotCall.get,
		"DELETE /snapshots": snapshotCall.cancel, "POST /snapshots/hold": snapshotCall.hold,
		"DELETE /snapshots/hold": snapshotCall.release,
	} {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			answer, err := s.callSnapshots(r, serve)
			if err != nil {
				w.WriteHeader(snapshotErrorCode(err))
				answer = map[string]string{"error": err.Error()}
			}
			_ = json.NewEncoder(w).Encode(answer) // the client may have hung up
		})
	}
}

var errNotHere = errors.New("is not mounted here")

func snapshotErrorCode(err error) int {
	for code, kinds := range map[int][]error{
		http.StatusBadRequest: {snapshot.ErrBadName, errBadLimit, strconv.ErrSyntax, strconv.ErrRange},
		http.StatusNotFound:   {errNotHere, catalogue.ErrNoSnapshot},
		http.StatusConflict:   {store.ErrTooManyFrozen, store.ErrFrozenExists, errHeld, errHoldEnded},
	} {
		for _, kind := range kinds {
			if errors.Is(err, kind) {
				return code
			}
		}
	}
	return http.StatusInternalServerError
}

// snapshotCall is a request with its volume.
type snapshotCall struct {
	*http.Request
	v *volume
	q *snapshot.Queue
}

func (s *sidecar) callSnapshots(r *http.Request, serve func(snapshotCall) (any, error)) (any, error) {
	v := s.mountedAs(r.FormValue("volume"))
	if v == nil {
		return nil, fmt.Errorf("volume %s %w", r.FormValue("volume"), errNotHere)
	}
	q, err := v.snapshotQueue()
	if err != nil {
		return nil, err
	}
	return serve(snapshotCall{r, v, q})
}

func (c snapshotCall) create() (_ any, err error) {
	r := snapshot.Request{Name: c.FormValue("name"), Schedule: c.FormValue("schedule"),
		Full: c.FormValue("full") == "true"}
	if r.Keep, err = strconv.Atoi(cmp.Or(c.FormValue("keep"), "0")); err != nil {
		return nil, fmt.Errorf("keep: want a number: %w", err)
	}
	st, err := c.take(r)
	if err != nil || c.FormValue("wait") == "false" {
		return st, err
	}
	return c.wait(st.Name)
}

func (c snapshotCall) take(r snapshot.Request) (snapshot.Status, error) {
	if c.FormValue("hold") == "" {
		return c.v.takeSnapshot(c.Context(), r)
	}
	h, err := c.v.hold(c.FormValue("hold"))
	if err != nil {
		return snapshot.Status{}, err
	}
	return c.v.freeze(c.Context(), r, h)
}

func (c snapshotCall) wait(name string) (any, error) {
	st, err := c.q.Wait(c.Context(), name)
	if err != nil && st.Error != "" {
		err = errors.New(st.Error) // with the name of a file
	}
	if err != nil && st.Phase == snapshot.Waiting {
		err = fmt.Errorf("%s is taken and waits on the node's disk; its upload is tried again: %w", name, err)
	}
	return st, err
}

func (c snapshotCall) get() (any, error) {
	switch name := c.FormValue("name"); {
	case name == "":
		return c.q.Waiting(), nil
	case c.FormValue("wait") == "true":
		return c.wait(name)
	default:
		return c.q.Status(c.Context(), name)
	}
}

func (c snapshotCall) cancel() (any, error) { return struct{}{}, c.q.Cancel(c.FormValue("name")) }

func (c snapshotCall) hold() (any, error) {
	limit, err := time.ParseDuration(c.FormValue("limit"))
	if err != nil {
		return nil, fmt.Errorf("limit %q: %w", c.FormValue("limit"), errBadLimit)
	}
	h, err := c.v.holdWrites(c.Context(), limit)
	if err != nil {
		return nil, err
	}
	return map[string]string{"hold": h.id}, nil
}

func (c snapshotCall) release() (any, error) {
	if h, err := c.v.hold(c.FormValue("hold")); err == nil {
		h.release()
	}
	return struct{}{}, nil
}
