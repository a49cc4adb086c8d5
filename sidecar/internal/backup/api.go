package backup

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/snapshotapi"
	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/snapshot"
)

// Handler returns the HTTP handler for one operation of the snapshot API.
func (s *Service) Handler(op snapshotapi.Op) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var reply snapshotapi.Reply
		if request, err := snapshotapi.Parse(op, r.FormValue); err != nil {
			reply = Refusal(err)
		} else {
			reply = s.Call(r.Context(), request)
		}
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(reply.Code)
		_, _ = w.Write(reply.Body) // the client may have disconnected
	}
}

// Refusal encodes the error of a request.
func Refusal(err error) snapshotapi.Reply {
	code := errorCode(err)
	return snapshotapi.NewReply(code.Status(), snapshotapi.Result{Error: err.Error(), ErrorCode: code})
}

func reply[T any](result T, err error) snapshotapi.Reply {
	if err != nil {
		return Refusal(err)
	}
	return snapshotapi.NewReply(http.StatusOK, result)
}

var errUnknownVolume = errors.New("is not mounted in this pod")

func errorCode(err error) snapshotapi.Code {
	is := func(kinds ...error) bool {
		return slices.ContainsFunc(kinds, func(kind error) bool { return errors.Is(err, kind) })
	}
	switch {
	case is(snapshot.ErrBadName, errBadLimit, snapshotapi.ErrInvalid):
		return snapshotapi.CodeInvalid
	case is(errUnknownVolume, catalogue.ErrNoSnapshot):
		return snapshotapi.CodeNotFound
	case is(store.ErrTooManyFrozen, store.ErrFrozenExists, errHeld, errHoldEnded):
		return snapshotapi.CodeConflict
	case is(bucket.ErrNoRoom, snapshotapi.ErrBucketFull):
		return snapshotapi.CodeBucketFull
	}
	return snapshotapi.CodeFailed
}

// Call serves one request of the snapshot API.
func (s *Service) Call(ctx context.Context, r snapshotapi.Request) snapshotapi.Reply {
	v := s.requestedVolume(r.Volume)
	if v == nil {
		return s.callKeeper(ctx, r)
	}
	q, err := v.snapshotQueue()
	switch {
	case err != nil:
		return Refusal(err)
	case r.Op == snapshotapi.Create:
		return reply(v.create(ctx, q, r))
	case r.Op == snapshotapi.Cancel:
		return reply(snapshotapi.Result{}, q.Cancel(r.Name))
	case r.Op == snapshotapi.Hold:
		h, err := v.holdWrites(ctx, r.Limit)
		if err != nil {
			return Refusal(err)
		}
		return reply(snapshotapi.Result{Hold: h.id}, nil)
	case r.Op == snapshotapi.Release: // also succeeds if the hold has already ended
		if h, err := v.hold(r.Hold); err == nil {
			h.release()
		}
		return reply(snapshotapi.Result{}, nil)
	case r.Name == "":
		return reply(q.Waiting(), nil)
	case r.Wait:
		return reply(awaitUpload(ctx, q, r.Name))
	}
	return reply(q.Status(ctx, r.Name))
}

func (v *Volume) create(ctx context.Context, q *snapshot.Queue, r snapshotapi.Request) (st snapshot.Status, err error) {
	var h *writeHold
	if r.Hold != "" {
		if h, err = v.hold(r.Hold); err != nil {
			return st, err
		}
	}
	st, err = v.freeze(ctx, snapshot.Request{Name: r.Name, Schedule: r.Schedule, Full: r.Full, Keep: r.Keep,
		Traceparent: telemetry.Traceparent(ctx)}, h)
	if err != nil || !r.Wait {
		return st, err
	}
	return awaitUpload(ctx, q, st.Name)
}

func awaitUpload(ctx context.Context, q *snapshot.Queue, name string) (snapshot.Status, error) {
	st, err := q.Wait(ctx, name)
	if err != nil && st.Error != "" {
		// This text includes the name of the affected file.
		err = snapshotapi.Result{Error: st.Error, ErrorCode: st.ErrorCode}.Err()
	}
	if err != nil && st.Phase == snapshot.Waiting {
		err = fmt.Errorf("%s is taken and stored on the node's disk, but its upload failed and will be retried: %w", name, err)
	}
	return st, err
}
