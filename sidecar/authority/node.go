package authority

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/identity"
	"github.com/remora-storage/remora/sidecar/session/holder"
	"github.com/remora-storage/remora/volume/health"
)

// Pod is what a sidecar must know of its pod and node before it opens anything.
type Pod struct {
	Names    map[string]string // of the Volume objects, by the pod's names for its volumes
	KeepFree int64             // bytes of the disk that volumes leave free: with less, the node evicts pods
	Lacks    []string          // what this node cannot do for the pod, and what to change, a sentence each
}

// Desk is what the node plugin does for one pod, and for that pod's volumes only.
type Handler interface {
	// Pod says what the sidecar must know first.
	Pod(ctx context.Context) (Pod, error)
	// Get reads a Volume. ErrNotFound, ErrRefused.
	Get(ctx context.Context, name string) (v1alpha1.Volume, error)
	// Update is a compare-and-swap on Generation. ErrConflict, ErrRefused.
	Update(ctx context.Context, v v1alpha1.Volume) (v1alpha1.Volume, error)
	// Key returns the volume's key, and makes one for a volume that has no content yet. ErrRefused.
	Key(ctx context.Context, name string) ([]byte, error)
}

// ErrRefused: the other side understood, and does not do it. Asking again is of no use.
var ErrRefused = errors.New("refused")

// The ops of a Desk's lines, and what an answer says went wrong.
const (
	opNames  = "names"
	opGet    = "get"
	opUpdate = "update"
	opKey    = "key"
	opWatch  = "watch"
	opReport = "report"

	codeConflict    = "conflict"
	codeNotFound    = "notFound"
	codeRefused     = "refused"
	codeUnavailable = "later" // whoever knows cannot be reached now
)

// deskRequest and deskAnswer are lines of the holder's socket, see package holder.
type pluginRequest struct {
	Op       string           `json:"op"`
	Volume   string           `json:"volume,omitempty"`
	Object   *v1alpha1.Volume `json:"object,omitempty"`
	Version  string           `json:"version,omitempty"`
	Report   health.Process   `json:"report,omitzero"`
	Class    string           `json:"class,omitempty"`
	Source   Source           `json:"source,omitzero"`
	Outcome  Outcome          `json:"outcome,omitzero"`
	Response Response         `json:"response,omitzero"`
	Keeper
}

type pluginResponse struct {
	Wrong string            `json:"wrong,omitempty"`
	Why   string            `json:"why,omitempty"`
	Names map[string]string `json:"names,omitempty"`
	// These come with Names, of plugins newer than 0.1.0.
	KeepFree int64            `json:"keepFree,omitempty"`
	Lacks    []string         `json:"lacks,omitempty"`
	Object   *v1alpha1.Volume `json:"object,omitempty"`
	Key      []byte           `json:"key,omitempty"`
	View     View             `json:"view,omitzero"`
	Relay    identity.Access  `json:"relay,omitzero"`
	Bucket   Bucket           `json:"bucket,omitzero"`
}

// Answer answers one line of a sidecar. It is a holder.Config.Other.
func Dispatch(ctx context.Context, d Handler, op string, line []byte) (any, error) {
	var r pluginRequest
	if err := json.Unmarshal(line, &r); err != nil {
		return nil, err
	}
	var a pluginResponse
	var v v1alpha1.Volume
	var err error
	groups, grouped := d.(ReplicaHandler)
	if !grouped && (op == opWatch || op == opReport) {
		return nil, fmt.Errorf("op %q: replicated volumes are not supported on this socket", op)
	}
	switch op {
	case opRelay, opBucket, opSourceKey, opRestored, opRespond:
		buckets, ok := d.(BucketHandler)
		if !ok {
			return nil, fmt.Errorf("op %q: buckets require node mode and the keeper DaemonSet", op)
		}
		a, err = dispatchBucket(ctx, buckets, r)
	case opWatch:
		a.View, err = groups.Watch(ctx, r.Version)
	case opReport:
		groups.Report(r.Report)
	case opNames:
		var p Pod
		p, err = d.Pod(ctx)
		a.Names, a.KeepFree, a.Lacks = p.Names, p.KeepFree, p.Lacks
	case opGet:
		v, err = d.Get(ctx, r.Volume)
		a.Object = &v
	case opUpdate:
		if r.Object == nil {
			return nil, errors.New("the update request contains no Volume object")
		}
		v, err = d.Update(ctx, *r.Object)
		a.Object = &v
	case opKey:
		a.Key, err = d.Key(ctx, r.Volume)
	default:
		return nil, fmt.Errorf("unknown op %q", op)
	}
	if err != nil {
		return errorResponse(err), nil //nolint:nilerr // it travels in the answer
	}
	return a, nil
}

func errorResponse(err error) pluginResponse {
	a := pluginResponse{Wrong: codeUnavailable, Why: err.Error()}
	switch {
	case errors.Is(err, ErrConflict):
		a.Wrong = codeConflict
	case errors.Is(err, ErrNotFound):
		a.Wrong = codeNotFound
	case errors.Is(err, ErrRefused):
		a.Wrong = codeRefused
	}
	return a
}

// Node asks the node plugin, through the pod's own socket. Every call waits until the plugin, and the API server behind it, can be reached
// or ctx ends: a sidecar that starts while they are away has nothing better to do.
type Node struct {
	Socket  string
	Keeper  Keeper      // of who asks on the socket of keepers
	Waiting func(error) // told why a call waits, at the first try and then now and then; may be nil
}

// The pauses between two tries.
const (
	firstRetry   = 50 * time.Millisecond
	longestRetry = 2 * time.Second
)

// Pod says what the sidecar must know first.
func (n Node) Pod(ctx context.Context) (Pod, error) {
	a, err := n.callWithRetry(ctx, pluginRequest{Op: opNames})
	return Pod{Names: a.Names, KeepFree: max(a.KeepFree, 0), Lacks: a.Lacks}, err
}

// Get reads a volume. ErrNotFound if there is none.
func (n Node) Get(ctx context.Context, name string) (v1alpha1.Volume, error) {
	return n.object(ctx, pluginRequest{Op: opGet, Volume: name})
}

// Update writes v if the object still has v's Generation, and returns it with the new one. A conflict may be this process's own update,
// the answer to which was lost: who asks reads again in any case.
func (n Node) Update(ctx context.Context, v v1alpha1.Volume) (v1alpha1.Volume, error) {
	return n.object(ctx, pluginRequest{Op: opUpdate, Object: &v})
}

// Key returns the volume's key. A volume that was never served gets one.
func (n Node) Key(ctx context.Context, name string) ([]byte, error) {
	a, err := n.callWithRetry(ctx, pluginRequest{Op: opKey, Volume: name})
	return a.Key, err
}

func (n Node) object(ctx context.Context, r pluginRequest) (v1alpha1.Volume, error) {
	a, err := n.callWithRetry(ctx, r)
	if err == nil && a.Object == nil {
		err = errors.New("the node plugin's response contains no Volume object")
	}
	if err != nil {
		return v1alpha1.Volume{}, err
	}
	return *a.Object, nil
}

func (n Node) callWithRetry(ctx context.Context, r pluginRequest) (pluginResponse, error) {
	pause := firstRetry
	for tries := 0; ; tries++ {
		a, err := n.call(ctx, r)
		var refused *holder.RefusedError
		if err == nil || errors.As(err, &refused) || errors.Is(err, ErrConflict) || errors.Is(err, ErrNotFound) || errors.Is(err, ErrRefused) {
			return a, err
		}
		if n.Waiting != nil && tries%20 == 0 && ctx.Err() == nil {
			n.Waiting(err)
		}
		select {
		case <-ctx.Done():
			return a, errors.Join(ctx.Err(), err)
		case <-time.After(pause):
			pause = min(2*pause, longestRetry)
		}
	}
}

func (n Node) call(ctx context.Context, r pluginRequest) (a pluginResponse, err error) {
	r.Keeper = n.Keeper
	if err := holder.Call(ctx, n.Socket, r, &a); err != nil {
		return a, err
	}
	switch a.Wrong {
	case "":
		return a, nil
	case codeConflict:
		return a, fmt.Errorf("%w: %s", ErrConflict, a.Why)
	case codeNotFound:
		return a, fmt.Errorf("%w: %s", ErrNotFound, a.Why)
	case codeRefused:
		return a, fmt.Errorf("%w: %s", ErrRefused, strings.TrimPrefix(a.Why, ErrRefused.Error()+": "))
	default:
		return a, errors.New(a.Why)
	}
}
