// Package rules decides what the controller does. It has no I/O and no clock: a State goes in, Actions come
// out, and all that it remembers is for how long things have been as they are. To forget that only makes it
// wait.
//
// Every action on an object is a compare-and-swap on what was seen, so two controllers do no harm.
//
//	nodes.go     which nodes are lost, by two witnesses
//	copies.go    where new volumes go; exchanges, another number of copies, accepted losses, garbage
//	summary.go   what `kubectl get volumes` shows
//	pods.go      failover; pods that wait in vain; new sidecar images
//	guards.go    which node may be drained
//	deletion.go  volumes without a workload, deleted ones, and their keys
package rules

import (
	"cmp"
	"fmt"
	"maps"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	kruntime "k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
)

// Config are the times that an administrator chooses.
type Config struct {
	LostAfter     time.Duration // that a node's Lease stands still
	FailoverEvery time.Duration // at least between two deletions of pods of one name
	ReplaceAfter  time.Duration // that a copy is away
	DrainedAfter  time.Duration // the same, on a node that was drained
	GarbageAfter  time.Duration // that a replica has left
	SidecarImage  string        // that running pods are to get; empty: they stay as they are
}

// Defaults are those of the flags.
func Defaults() Config {
	return Config{LostAfter: 20 * time.Second, FailoverEvery: 5 * time.Minute, ReplaceAfter: 15 * time.Minute,
		DrainedAfter: time.Hour, GarbageAfter: time.Hour}
}

// Verb is what an Action does with its object.
type Verb string

// The verbs.
const (
	Notify      Verb = "tell" // the event alone
	Create      Verb = "create"
	Update      Verb = "update"
	Patch       Verb = "patch" // a strategic merge patch
	Delete      Verb = "delete"
	ForceDelete Verb = "force_delete"
	KeepKey     Verb = "keep_key" // of a Volume: copy it to where removing Remora leaves it
	DropKey     Verb = "drop_key" // of a Tombstone: delete the volume's key, then the record
)

// Object is one of Kubernetes.
type Object interface {
	metav1.Object
	kruntime.Object
}

// Action is one request to the API server, and the event that tells of it when it is done.
type Action struct {
	Verb   Verb
	Object Object
	Patch  string
	Event
}

// Event says why, and what comes next. Without a Reason there is none.
type Event struct {
	Warning         bool
	Reason, Message string
}

func normal(reason, format string, args ...any) Event {
	return Event{Reason: reason, Message: fmt.Sprintf(format, args...)}
}

func warning(reason, format string, args ...any) Event {
	return Event{Warning: true, Reason: reason, Message: fmt.Sprintf(format, args...)}
}

// Decider is not safe for concurrent use.
type Decider struct {
	Config
	since   map[fact]time.Time
	deleted map[string]time.Time // pods, by namespace/name
	rolling *rollout
}

// fact is something that is so of a node, a volume or a replica.
type fact struct {
	what, of string
	value    any
}

// New has seen nothing.
func New(cfg Config) *Decider { return &Decider{Config: cfg, deleted: map[string]time.Time{}} }

// pass is one decision about everything.
type pass struct {
	*Decider
	*State
	seen    map[fact]time.Time
	actions []Action

	suspect, lost map[string]bool // nodes
	suspended     bool            // too many look lost for that to be believed
	pods          map[types.UID]*corev1.Pod
	load          map[string]int64 // bytes that were placed on a node
	rebuilds      map[string]int   // copies that are being made there
	slots         map[string][]string
}

// Decide returns what is to be done now, the most urgent first. The State is not changed.
func (d *Decider) Decide(s *State) []Action {
	p := &pass{Decider: d, State: s, seen: map[fact]time.Time{}, pods: map[types.UID]*corev1.Pod{}}
	for _, pod := range s.Pods {
		p.pods[pod.UID] = pod
	}
	maps.DeleteFunc(d.deleted, func(_ string, at time.Time) bool { return s.Now.Sub(at) >= d.FailoverEvery })
	p.classifyNodes()
	p.reconcilePods()
	p.guardNodes()
	p.reconcileVolumes()
	p.reconcileTombstones()
	d.since = p.seen
	return p.actions
}

// Done says that an action was taken.
func (d *Decider) Done(a Action, now time.Time) {
	pod, ok := a.Object.(*corev1.Pod)
	switch {
	case !ok:
	case a.Verb == Delete || a.Verb == ForceDelete:
		d.deleted[nameOf(pod)] = now
	case a.Reason == reasonSidecar:
		d.rolling = &rollout{pod.UID, sidecarStatus(pod).RestartCount}
	}
}

func nameOf(o metav1.Object) string { return o.GetNamespace() + "/" + o.GetName() }

func (p *pass) do(verb Verb, o Object, e Event) {
	p.actions = append(p.actions, Action{Verb: verb, Object: o, Event: e})
}

// lasted tells whether a fact has been asked about in every pass for so long. Ask only while it holds.
func (p *pass) lasted(d time.Duration, f fact) bool {
	p.seen[f] = cmp.Or(p.since[f], p.Now)
	return p.Now.Sub(p.seen[f]) >= d
}
