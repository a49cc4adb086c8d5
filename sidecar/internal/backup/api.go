package backup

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

// Handler returns the HTTP handler for one operation of the snapshot API, such as Call.Create. The
// handler responds with JSON.
func (s *Service) Handler(serve func(Call) (any, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		response, err := s.callSnapshots(r, serve)
		if err != nil {
			w.WriteHeader(snapshotErrorCode(err))
			response = map[string]string{"error": err.Error()}
		}
		_ = json.NewEncoder(w).Encode(response) // the client may have disconnected
	}
}

var errUnknownVolume = errors.New("is not mounted in this pod")

func snapshotErrorCode(err error) int {
	for code, kinds := range map[int][]error{
		http.StatusBadRequest: {snapshot.ErrBadName, errBadLimit, strconv.ErrSyntax, strconv.ErrRange},
		http.StatusNotFound:   {errUnknownVolume, catalogue.ErrNoSnapshot},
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

// Call is a request to the snapshot API, together with the volume that the request names.
type Call struct {
	*http.Request
	v *Volume
	q *snapshot.Queue
}

func (s *Service) callSnapshots(r *http.Request, serve func(Call) (any, error)) (any, error) {
	v := s.requestedVolume(r.FormValue("volume"))
	if v == nil {
		return nil, fmt.Errorf("volume %s %w", r.FormValue("volume"), errUnknownVolume)
	}
	q, err := v.snapshotQueue()
	if err != nil {
		return nil, err
	}
	return serve(Call{r, v, q})
}

// Create takes a snapshot and, unless wait=false, waits for its upload.
func (c Call) Create() (_ any, err error) {
	r := snapshot.Request{Name: c.FormValue("name"), Schedule: c.FormValue("schedule"),
		Full: c.FormValue("full") == "true"}
	if r.Keep, err = strconv.Atoi(cmp.Or(c.FormValue("keep"), "0")); err != nil {
		return nil, fmt.Errorf("parameter keep must be a number: %w", err)
	}
	st, err := c.take(r)
	if err != nil || c.FormValue("wait") == "false" {
		return st, err
	}
	return c.wait(st.Name)
}

func (c Call) take(r snapshot.Request) (snapshot.Status, error) {
	if c.FormValue("hold") == "" {
		return c.v.freeze(c.Context(), r, nil)
	}
	h, err := c.v.hold(c.FormValue("hold"))
	if err != nil {
		return snapshot.Status{}, err
	}
	return c.v.freeze(c.Context(), r, h)
}

func (c Call) wait(name string) (any, error) {
	st, err := c.q.Wait(c.Context(), name)
	if err != nil && st.Error != "" {
		err = errors.New(st.Error) // this text includes the name of the affected file
	}
	if err != nil && st.Phase == snapshot.Waiting {
		err = fmt.Errorf("%s is taken and stored on the node's disk, but its upload failed and will be retried: %w", name, err)
	}
	return st, err
}

// Get returns the status of the named snapshot or, without a name, of all pending uploads.
func (c Call) Get() (any, error) {
	switch name := c.FormValue("name"); {
	case name == "":
		return c.q.Waiting(), nil
	case c.FormValue("wait") == "true":
		return c.wait(name)
	default:
		return c.q.Status(c.Context(), name)
	}
}

// Cancel discards a snapshot that has not been uploaded yet.
func (c Call) Cancel() (any, error) { return struct{}{}, c.q.Cancel(c.FormValue("name")) }

// Hold pauses the volume's writes for at most the given limit, and returns the ID of the hold.
func (c Call) Hold() (any, error) {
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

// Release resumes writes. It succeeds if the hold has already ended.
func (c Call) Release() (any, error) {
	if h, err := c.v.hold(c.FormValue("hold")); err == nil {
		h.release()
	}
	return struct{}{}, nil
}
