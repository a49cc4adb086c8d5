package podsocket

import (
	"context"
	"encoding/json"
	"errors"

	"github.com/remora-storage/remora/sidecar/session/holder"
)

// Dispatch decodes one request, calls the Handler and returns the response, which carries any error of
// the Handler. Dispatch itself fails only if the request is malformed or the Handler does not support
// it. It is meant for holder.Config.Other.
func Dispatch(ctx context.Context, h Handler, op string, line []byte) (any, error) {
	switch op := Op(op); op {
	case OpNames, OpGet, OpUpdate, OpKey:
		return dispatchVolume(ctx, h, op, line)
	case OpWatch, OpReport:
		if h, ok := h.(ReplicaHandler); ok {
			return dispatchReplica(ctx, h, op, line)
		}
		return nil, holder.Reject(holder.CodeUnsupported, "op %q: replicated volumes are not supported on this socket", op)
	case OpContinue:
		if h, ok := h.(ContinueHandler); ok {
			return serve(line, func(r volumeRequest) (response, error) { return result{}, h.ContinueRemotely(ctx, r.Volume) })
		}
		return nil, holder.Reject(holder.CodeUnsupported, "op %q: remote mounts require node mode and the keeper DaemonSet", op)
	case OpRelay, OpBucket, OpSourceKey, OpSourceVolume, OpRestored, OpRespond:
		if h, ok := h.(BucketHandler); ok {
			return dispatchBucket(ctx, h, op, line)
		}
		return nil, holder.Reject(holder.CodeUnsupported, "op %q: buckets require node mode and the keeper DaemonSet", op)
	case OpBucketBudget, OpMayScrape, OpUsesClass:
		if h, ok := h.(KeeperHandler); ok {
			return dispatchKeeper(ctx, h, op, line)
		}
		return nil, holder.Reject(holder.CodeUnsupported, "op %q: only a keeper may send it", op)
	}
	return nil, holder.Reject(holder.CodeUnsupported, "unknown op %q", op)
}

// serve decodes a request of type R, and returns the response of handle or its encoded error.
func serve[R request](line []byte, handle func(R) (response, error)) (response, error) {
	var r R
	if err := json.Unmarshal(line, &r); err != nil {
		return nil, holder.Reject(holder.CodeInvalid, "%v", err)
	}
	a, err := handle(r)
	switch {
	case errors.Is(err, errNoObject):
		return nil, holder.Reject(holder.CodeInvalid, "%v", err)
	case err != nil:
		return failure(err), nil
	}
	return a, nil
}

var errNoObject = errors.New("the update request contains no Volume object")

func dispatchVolume(ctx context.Context, h Handler, op Op, line []byte) (response, error) {
	switch op {
	case OpNames:
		return serve(line, func(Envelope) (response, error) {
			p, err := h.Pod(ctx)
			return podResponse{Names: p.Names, KeepFree: p.KeepFree, Lacks: p.Lacks, Claims: p.Claims, Workflow: p.Workflow,
				Remote: p.Remote}, err
		})
	case OpGet:
		return serve(line, func(r volumeRequest) (response, error) {
			v, err := h.Get(ctx, r.Volume)
			return volumeResponse{Object: &v}, err
		})
	case OpUpdate:
		return serve(line, func(r updateRequest) (response, error) {
			if r.Object == nil {
				return nil, errNoObject
			}
			v, err := h.Update(ctx, *r.Object)
			return volumeResponse{Object: &v}, err
		})
	}
	return serve(line, func(r volumeRequest) (response, error) {
		key, err := h.Key(ctx, r.Volume)
		return keyResponse{Key: key}, err
	})
}

func dispatchReplica(ctx context.Context, h ReplicaHandler, op Op, line []byte) (response, error) {
	if op == OpWatch {
		return serve(line, func(r watchRequest) (response, error) {
			view, err := h.Watch(ctx, r.Version)
			return viewResponse{View: view}, err
		})
	}
	return serve(line, func(r reportRequest) (response, error) {
		h.Report(r.Report)
		return result{}, nil
	})
}

func dispatchBucket(ctx context.Context, h BucketHandler, op Op, line []byte) (response, error) {
	switch op {
	case OpRelay:
		return serve(line, func(Envelope) (response, error) {
			access, err := h.RelayAccess()
			return relayResponse{Relay: access}, err
		})
	case OpBucket:
		return serve(line, func(r bucketRequest) (response, error) {
			b, err := h.Bucket(ctx, r.Class)
			return bucketResponse{Bucket: b}, err
		})
	case OpSourceKey:
		return serve(line, func(r sourceKeyRequest) (response, error) {
			key, err := h.SourceKey(ctx, r.Volume, r.Source)
			return keyResponse{Key: key}, err
		})
	case OpSourceVolume:
		return serve(line, func(r sourceVolumeRequest) (response, error) {
			v, err := h.SourceVolume(ctx, r.Volume, r.From)
			return volumeResponse{Object: &v}, err
		})
	case OpRestored:
		return serve(line, func(r restoredRequest) (response, error) {
			h.Restored(r.Volume, r.Outcome)
			return result{}, nil
		})
	}
	return serve(line, func(r respondRequest) (response, error) {
		h.Respond(r.Response)
		return result{}, nil
	})
}

func dispatchKeeper(ctx context.Context, h KeeperHandler, op Op, line []byte) (response, error) {
	switch op {
	case OpBucketBudget:
		return serve(line, func(r budgetRequest) (response, error) {
			bytes, err := h.BucketBudget(ctx, r.Namespace)
			return budgetResponse{Budget: bytes}, err
		})
	case OpMayScrape:
		return serve(line, func(r scrapeRequest) (response, error) {
			allowed, err := h.MayScrape(ctx, r.Bearer)
			return allowedResponse{Allowed: allowed}, err
		})
	}
	return serve(line, func(r usesClassRequest) (response, error) {
		uses, err := h.UsesClass(ctx, r.Namespace, r.Class)
		return allowedResponse{Allowed: uses}, err
	})
}
