package authority

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/internal/identity"
	"github.com/remora-storage/remora/sidecar/session/holder"
	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/volume/health"
)

// Pod holds what a sidecar must know about its pod and node before it opens any volume.
type Pod struct {
	Names    map[string]string  // names of the Volume objects, by the pod's volume names
	KeepFree int64              // bytes that volumes must leave free, or the node evicts pods
	Lacks    []string           // one sentence for each feature that the node lacks, with the fix
	Claims   []Claim            // Names includes them
	Workflow telemetry.Workflow // the trace of the pod's start; zero after a sidecar restart
}

// Handler is the node plugin's side of the protocol for one pod. It gives access only to that pod's
// volumes.
type Handler interface {
	// Pod returns the information that the sidecar needs at startup.
	Pod(ctx context.Context) (Pod, error)
	// Get reads a Volume. It may return ErrNotFound or ErrRefused.
	Get(ctx context.Context, name string) (v1alpha1.Volume, error)
	// Update is a compare-and-swap on Generation. It may return ErrConflict or ErrRefused.
	Update(ctx context.Context, v v1alpha1.Volume) (v1alpha1.Volume, error)
	// Key returns the volume's encryption key, and creates a key for a volume that has no data yet.
	// It may return ErrRefused.
	Key(ctx context.Context, name string) ([]byte, error)
}

// ErrRefused reports that the node plugin has rejected a request. Retrying does not help.
var ErrRefused = errors.New("refused")

// These are the operations of a request and the error codes of a response.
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
	codeUnavailable = "later" // a temporary failure, such as an unreachable API server
)

// pluginRequest and pluginResponse are sent as lines of JSON on the holder's socket. See package
// holder.
type pluginRequest struct {
	Op        string           `json:"op"`
	Volume    string           `json:"volume,omitempty"`
	Object    *v1alpha1.Volume `json:"object,omitempty"`
	Version   string           `json:"version,omitempty"`
	Report    health.Process   `json:"report,omitzero"`
	Class     string           `json:"class,omitempty"`
	Source    Source           `json:"source,omitzero"`
	Outcome   Outcome          `json:"outcome,omitzero"`
	Response  Response         `json:"response,omitzero"`
	Namespace string           `json:"namespace,omitempty"`
	Bearer    string           `json:"bearer,omitempty"`
	Keeper
}

type pluginResponse struct {
	Wrong string            `json:"wrong,omitempty"`
	Why   string            `json:"why,omitempty"`
	Names map[string]string `json:"names,omitempty"`
	// Node plugins newer than 0.1.0 send KeepFree and Lacks together with Names.
	KeepFree int64              `json:"keepFree,omitempty"`
	Lacks    []string           `json:"lacks,omitempty"`
	Claims   []Claim            `json:"claims,omitempty"`
	Object   *v1alpha1.Volume   `json:"object,omitempty"`
	Key      []byte             `json:"key,omitempty"`
	View     View               `json:"view,omitzero"`
	Relay    identity.Access    `json:"relay,omitzero"`
	Bucket   Bucket             `json:"bucket,omitzero"`
	Workflow telemetry.Workflow `json:"workflow,omitzero"`
	Budget   int64              `json:"budget,omitempty"`
	Allowed  bool               `json:"allowed,omitempty"`
}

// Dispatch decodes one request from a sidecar, calls the Handler and returns the response. It is
// meant for holder.Config.Other.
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
	case opBucketBudget, opMayScrape, opUsesClass:
		keeper, ok := d.(KeeperHandler)
		if !ok {
			return nil, fmt.Errorf("op %q: only a keeper may send it", op)
		}
		a, err = dispatchKeeper(ctx, keeper, r)
	case opWatch:
		a.View, err = groups.Watch(ctx, r.Version)
	case opReport:
		groups.Report(r.Report)
	case opNames:
		var p Pod
		p, err = d.Pod(ctx)
		a.Names, a.KeepFree, a.Lacks, a.Claims, a.Workflow = p.Names, p.KeepFree, p.Lacks, p.Claims, p.Workflow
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
		return errorResponse(err), nil //nolint:nilerr // the error is encoded in the response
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

// Node is the client for the node plugin's socket. Unless a method documents otherwise, it retries
// until the plugin and the API server are reachable or ctx is canceled, because a sidecar cannot
// start without them.
type Node struct {
	Socket string
	Keeper Keeper // identifies the caller on the keepers' socket
	// Waiting, if not nil, receives the error of the first failed attempt and of every 20th retry.
	Waiting func(error)
}

// Pod returns the information that the sidecar needs at startup.
func (n Node) Pod(ctx context.Context) (Pod, error) {
	a, err := n.callWithRetry(ctx, pluginRequest{Op: opNames})
	return Pod{Names: a.Names, KeepFree: max(a.KeepFree, 0), Lacks: a.Lacks, Claims: a.Claims, Workflow: a.Workflow}, err
}

// Get reads a volume. It returns ErrNotFound if the volume does not exist.
func (n Node) Get(ctx context.Context, name string) (v1alpha1.Volume, error) {
	return n.object(ctx, pluginRequest{Op: opGet, Volume: name})
}

// Update writes v if the stored object still has v's Generation, and returns v with the new
// Generation. ErrConflict may be caused by this same update if its response was lost, so the caller
// must read the object again in any case.
func (n Node) Update(ctx context.Context, v v1alpha1.Volume) (v1alpha1.Volume, error) {
	return n.object(ctx, pluginRequest{Op: opUpdate, Object: &v})
}

// Key returns the volume's encryption key. The node plugin creates a key for a volume that has
// never been served.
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
	retry := backoff.Exponential{First: 50 * time.Millisecond, Max: 2 * time.Second, Jitter: true}
	for tries := 0; ; tries++ {
		a, err := n.call(ctx, r)
		var refused *holder.RefusedError
		if err == nil || errors.As(err, &refused) || errors.Is(err, ErrConflict) || errors.Is(err, ErrNotFound) || errors.Is(err, ErrRefused) {
			return a, err
		}
		if n.Waiting != nil && tries%20 == 0 && ctx.Err() == nil {
			n.Waiting(err)
		}
		if !retry.Wait(ctx) {
			return a, errors.Join(ctx.Err(), err)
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
