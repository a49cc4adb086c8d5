// Package rules decides what the controller does. It has no I/O and no clock: it takes a State and
// returns Actions. Its main memory is how long each condition has held, and losing that only delays
// actions.
//
// A pass is one call of Decide. A node is suspect, and later lost, when its Lease is not renewed
// and no keeper receives traffic from it. A guard is an idle pod that delays the drain of its node.
// A tombstone records that a Volume was deleted on purpose. Garbage is a replica that has left its
// volume.
//
// Every action on an object is a compare-and-swap on the observed version, so two active
// controllers do no harm.
//
//	nodes.go     detection of lost nodes, from two failure signals
//	outages.go   lost zones, mass failures, and an isolated controller
//	blocked.go   blocked writes, failed links and slow disks; rescue.go moves their pods
//	grants.go    which nodes may change a Volume, or create one
//	sizing.go    the first placement, and scaling
//	standby.go   the node of a standby
//	replicas.go  replacement, accept-loss and garbage
//	misplaced.go the rules of placement that a volume's replicas break
//	rebalance.go which healthy replica should move next; moves.go carries that out
//	spares.go    pods that make an autoscaler add a node for a replica
//	disks.go     which disks of a node are faulty, and which have space
//	steady.go    which volumes a pass may skip
//	cold.go      eviction limits, and the bucket that holds cold data
//	summary.go   the status that `kubectl get volumes` shows
//	pods.go      failover, and rescheduling of blocked pods
//	sharing.go   the same for pods that share a claim
//	wrongnode.go rescheduling of pods that wait on another node than their volumes
//	clients.go   the clients and the first node of volumes that are shared across nodes
//	rollout.go   sidecar upgrades
//	guards.go    which node may be drained or removed
//	needs.go     the evidence from which package needs decides what must be kept
//	recovery.go  what brings volumes back after the loss of etcd
//	deletion.go  orphaned and deleted volumes, and their keys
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

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume/placement"
)

// Config holds the settings that an administrator chooses.
type Config struct {
	// LostAfter is how long a node's Lease may go unrenewed before the node is considered lost.
	LostAfter time.Duration
	// FailoverEvery is the minimum time between two moves of pods with the same name off nodes that are
	// not lost.
	FailoverEvery time.Duration
	// ReplaceAfter is how long a replica may be unavailable before it is replaced.
	ReplaceAfter time.Duration
	// DrainedAfter applies instead of ReplaceAfter on a drained node.
	DrainedAfter time.Duration
	// GarbageAfter is how long a replica's data is kept after the replica has left its volume.
	GarbageAfter time.Duration
	// SidecarImage is the image to roll out to running pods. Empty disables the rollout.
	SidecarImage string
	// MaxLimits caps the I/O limits of every volume, whatever its class.
	MaxLimits v1alpha1.IOLimits
	// Rebalance determines which healthy replicas are moved. The zero value moves none.
	Rebalance placement.Policy
	// RequestNodes lets the controller ask an autoscaler for a node if none can take a replica.
	RequestNodes bool
}

// Defaults returns the default values of the controller's flags.
func Defaults() Config {
	return Config{LostAfter: 20 * time.Second, FailoverEvery: 5 * time.Minute, ReplaceAfter: 15 * time.Minute,
		DrainedAfter: time.Hour, GarbageAfter: time.Hour, Rebalance: placement.Pressure, RequestNodes: true}
}

// Verb is what an Action does with its object.
type Verb string

// The possible verbs.
const (
	Notify       Verb = "tell" // only record the event
	Create       Verb = "create"
	Update       Verb = "update"
	UpdateStatus Verb = "update_status"
	Patch        Verb = "patch" // a strategic merge patch
	Delete       Verb = "delete"
	ForceDelete  Verb = "force_delete"
	KeepKey      Verb = "keep_key" // back up a Volume's key to a namespace that survives an uninstall
	DropKey      Verb = "drop_key" // delete the key of a tombstone's volume, then the tombstone
)

// Object is a Kubernetes object.
type Object interface {
	metav1.Object
	kruntime.Object
}

// Action is one request to the API server, and the event to record when it succeeds.
type Action struct {
	Verb   Verb
	Object Object
	Patch  string
	Event
}

// Event explains an action to the user. If Reason is empty, no event is recorded.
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

// Decider decides on actions, and carries timing state from one pass to the next. It is not safe
// for concurrent use.
type Decider struct {
	Config
	since   map[fact]time.Time
	deleted map[string]time.Time // when each pod was deleted, by nameOf and nameOnNode; see also reunite
	rolling *rollout
	planned time.Time            // when a move was last looked for
	aborted map[string]time.Time // when a move to each node was aborted
	rescues map[placeOf]rescue
	raised  map[string]raise // by node

	evidence  map[types.UID]evidence // by pod
	lastPass  time.Time
	missed    map[string]time.Time // when the report of a live node was last missing
	handOver  bool                 // see ShouldHandOver
	connected bool                 // see Connected

	passes    int
	histories map[types.UID]*history
}

// fact identifies a condition of a node, volume or replica whose duration is tracked.
type fact struct {
	what, of string
	value    any
}

// New returns a Decider with no history.
func New(cfg Config) *Decider {
	return &Decider{Config: cfg, deleted: map[string]time.Time{}, aborted: map[string]time.Time{},
		raised:    map[string]raise{},
		histories: map[types.UID]*history{}, rescues: map[placeOf]rescue{}, missed: map[string]time.Time{},
		evidence: map[types.UID]evidence{}}
}

// pass holds the state of one call of Decide, and has the rules for volumes. The other rules are its parts, which
// keep their own state.
type pass struct {
	*Decider
	*State
	nodeHealth
	seen    map[fact]time.Time
	actions []Action

	rebuilds map[string]int // rebuilds in progress on each node
	healthy  map[*v1alpha1.VolumeObject]bool
	cordons  map[*v1alpha1.VolumeObject]int // see findHealthy
	move     Move                           // the move that this pass starts, if any

	placer  *placer
	guards  *guardRules
	pods    *podRules
	summary *summarizer
	grants  *grantRules
}

func (d *Decider) newPass(s *State) *pass {
	p := &pass{Decider: d, State: new(*s), seen: make(map[fact]time.Time, len(d.since)), rebuilds: map[string]int{}}
	p.placer = &placer{pass: p, load: map[string]int64{}, slots: map[string][]string{}, candidates: map[string]candidates{}}
	p.guards = &guardRules{pass: p, spares: map[string]*corev1.Pod{}}
	p.pods, p.summary = &podRules{p}, &summarizer{p}
	p.BuildIndex()
	p.classifyNodes()
	p.healthy, p.cordons = p.findHealthy()
	return p
}

// Decide returns the actions to take now, most urgent first. It does not modify the State.
func (d *Decider) Decide(s *State) []Action {
	maps.DeleteFunc(d.deleted, func(_ string, at time.Time) bool { return s.Now.Sub(at) >= d.FailoverEvery })
	maps.DeleteFunc(d.aborted, func(_ string, at time.Time) bool { return s.Now.Sub(at) >= retryMoveAfter })
	p := d.newPass(s)
	p.pods.reviewRescues()
	if !p.isolated {
		p.pods.reconcilePods()
	}
	p.guards.guardNodes()
	p.grants = p.newGrantRules()
	p.grants.reviewProposals()
	p.reconcileVolumes()
	if !p.isolated {
		p.guards.maintainSpares()
	}
	p.reconcileTombstones()
	d.since, d.lastPass = p.seen, s.Now
	return p.actions
}

// Done records that an action succeeded.
func (d *Decider) Done(a Action, now time.Time) {
	pod, ok := a.Object.(*corev1.Pod)
	switch {
	case !ok:
	case a.Verb == Delete || a.Verb == ForceDelete:
		if d.deleted[nameOf(pod)], d.deleted[nameOnNode(pod)] = now, now; a.Reason == reasonReunited {
			d.deleted[string(metav1.GetControllerOf(pod).UID)] = now
		}
	case a.Reason == reasonSidecar:
		d.rolling = &rollout{pod.UID, sidecarStatus(pod).RestartCount}
	}
}

func nameOf(o metav1.Object) string { return o.GetNamespace() + "/" + o.GetName() }

func (p *pass) do(verb Verb, o Object, e Event) {
	p.actions = append(p.actions, Action{Verb: verb, Object: o, Event: e})
}

// lasted reports whether a fact has held for at least d. A fact holds for as long as every pass
// calls lasted with it, so call lasted only while the fact is true.
func (p *pass) lasted(d time.Duration, f fact) bool {
	p.seen[f] = cmp.Or(p.since[f], p.Now)
	return p.Now.Sub(p.seen[f]) >= d
}
