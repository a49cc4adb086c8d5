// Package waiting explains why pods, deletions and drains wait for Remora. Diagnose is a pure
// function of listed objects: it has no I/O and no clock.
//
// It looks for the cause of each wait in this order:
//
//  1. In the objects themselves, because an event can expire or outlive its cause.
//  2. In recent warning events, for what only a node or a bucket can know. An event is ignored once
//     an object, a health report or a later event shows that its cause has ended.
//  3. If Remora has the next step and the wait is long, it names where to look.
//
// An object that has only just begun to wait, or that waits for something else, gets no finding.
//
//	pods.go       pods that do not start, and which step they have reached
//	claims.go     claims that are not bound
//	volumes.go    Volumes that a pod cannot mount
//	shared.go     Volumes that are shared across nodes
//	devices.go    raw devices
//	sidecar.go    sidecars that fail
//	scheduling.go pods that Remora restricts to unavailable nodes
//	workloads.go  pods that cannot be created
//	deletions.go  Volumes, PersistentVolumes, snapshots and namespaces
//	shutdown.go   terminating pods, keepers and drains
//	events.go     the causes and fixes in events
package waiting

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	snapv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/claims"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/finding"
	"github.com/remora-storage/remora/volume/pvc"
)

const (
	// Grace is how long an object may wait before it is diagnosed. Objects that are applied together
	// arrive in any order, and most pods start and stop sooner.
	Grace = 30 * time.Second
	// UnknownAfter is how long an object may wait before it gets a finding without a known cause.
	UnknownAfter = 2 * time.Minute
)

// Objects are the listed objects of a cluster, and the nodes' health reports.
type Objects struct {
	// State is what the controller decides on. Its Link method must have been called.
	*claims.State
	// Unready lists the pods for which MayWait is true, whether or not they use Remora.
	Unready []*corev1.Pod
	// InvalidClasses holds the first problem of each VolumeClass that is not in VolumeClasses.
	InvalidClasses map[string]error
	// OtherStorageClasses holds the names of the StorageClasses of other drivers.
	OtherStorageClasses map[string]bool
	// CSINodes holds the drivers that are registered on each node. It is nil if that is unknown.
	CSINodes map[string]*storagev1.CSINode
	// Keys holds the names of the key Secrets, including their backups. It is nil if that is unknown.
	Keys map[string]bool
	// Warnings lists the events of type Warning.
	Warnings []*corev1.Event
	// Reconnections lists the events with rules.ReasonReconnected, which are of type Normal.
	Reconnections []*corev1.Event
	// MissingPods holds, for each built-in workload, how many more pods it should have.
	MissingPods map[types.UID]int32
	Snapshots   []*v1alpha1.Snapshot
	Contents    []*snapv1.VolumeSnapshotContent // of all drivers
}

// MayWait reports whether a pod has yet to start, has a container that is down, or is terminating.
func MayWait(pod *corev1.Pod) bool {
	ended := pod.Status.Phase == corev1.PodSucceeded || pod.Status.Phase == corev1.PodFailed
	return pod.DeletionTimestamp != nil || !ended && !rules.Ready(pod)
}

// cause is why an object waits. Functions return nil if they find none.
type cause struct {
	level     finding.Level
	text, fix string
}

// stops returns a cause that needs an action.
func stops(fix, format string, args ...any) *cause {
	return &cause{finding.Stops, fmt.Sprintf(format, args...), fix}
}

// warns returns a cause that may pass by itself, or that keeps no application from running.
func warns(fix, format string, args ...any) *cause {
	return &cause{finding.Warns, fmt.Sprintf(format, args...), fix}
}

// prefixed returns the cause with text in front of its own.
func (c *cause) prefixed(format string, args ...any) *cause {
	if c == nil {
		return nil
	}
	return &cause{c.level, fmt.Sprintf(format, args...) + c.text, c.fix}
}

// diagnosis holds the state of one call of Diagnose. Its maps keep the time linear in the number of
// objects.
type diagnosis struct {
	*Objects
	volumes   map[string]*v1alpha1.VolumeObject        // by namespace/name
	owned     map[types.UID][]*v1alpha1.VolumeObject   // by the UID of the owner
	claims    map[string]*corev1.PersistentVolumeClaim // by namespace/name
	pvs       map[string]*corev1.PersistentVolume
	pods      map[types.UID]*corev1.Pod              // injected pods
	own       map[component][]*corev1.Pod            // Remora's pods, both by node and for all nodes
	decided   map[types.UID]rules.Event              // the controller's first warning about each object
	events    map[types.UID][]*corev1.Event          // newest first
	heldIn    map[string][]finding.Finding           // the deletions that are held up, by namespace
	ownClass  map[string]bool                        // the names of Remora's StorageClasses
	explained map[*corev1.PersistentVolumeClaim]bool // claims that a pod's finding covers
	findings  []finding.Finding
}

// component identifies Remora's pods with one name label, on a node or, if node is empty, anywhere.
type component struct{ name, node string }

// Diagnose returns a finding for each pod, workload, deletion and drain that waits for Remora.
func Diagnose(o *Objects) []finding.Finding {
	d := newDiagnosis(o)
	for _, pod := range o.Unready {
		if pod.DeletionTimestamp == nil {
			d.report(about("pod", pod), d.whyNotStarted(pod))
		} else if c := d.unconfirmedEnd(pod); c != nil && d.overdue(pod) && d.notFailedOver(pod) == nil {
			d.report(about("pod", pod), c) // a StatefulSet has no successor that could be reported
		} else {
			d.reportHeld("pod", pod, pod.Namespace, d.whyNotStopped(pod))
		}
	}
	d.fencedClients()
	d.sharingConflicts()
	d.devices()
	d.unusedClaims()
	d.missingClasses()
	d.workloads()
	d.deletions()
	d.drains()
	d.reverts()
	d.standbys()
	return d.findings
}

func newDiagnosis(o *Objects) *diagnosis {
	d := &diagnosis{Objects: o, volumes: byName(o.Volumes), claims: byName(o.Claims), pvs: byName(o.PVs),
		owned: map[types.UID][]*v1alpha1.VolumeObject{}, pods: map[types.UID]*corev1.Pod{},
		own: map[component][]*corev1.Pod{}, decided: map[types.UID]rules.Event{}, events: byObject(o.Warnings),
		heldIn: map[string][]finding.Finding{}, ownClass: map[string]bool{},
		explained: map[*corev1.PersistentVolumeClaim]bool{}}
	for _, v := range o.Volumes {
		owner := types.UID(v.Status.OwnerUID)
		d.owned[owner] = append(d.owned[owner], v)
	}
	for _, pod := range o.Pods {
		d.pods[pod.UID] = pod
	}
	for _, pod := range o.OwnPods {
		name := pod.Labels[labelName]
		for _, key := range slices.Compact([]component{{name, ""}, {name, pod.Spec.NodeName}}) {
			d.own[key] = append(d.own[key], pod)
		}
	}
	for _, sc := range o.StorageClasses {
		d.ownClass[sc.Name] = true
	}
	// Reusing the controller's rules keeps the diagnosis of claims in step with them.
	for _, a := range slices.Backward(claims.Decide(o.State)) {
		if a.Warning {
			d.decided[a.Object.GetUID()] = a.Event
		}
	}
	return d
}

const labelName = "app.kubernetes.io/name"

// nameOf returns NAMESPACE/NAME, or NAME for a cluster-scoped object.
func nameOf(o metav1.Object) string {
	if o.GetNamespace() == "" {
		return o.GetName()
	}
	return o.GetNamespace() + "/" + o.GetName()
}

func byName[T metav1.Object](objects []T) map[string]T {
	all := make(map[string]T, len(objects))
	for _, o := range objects {
		all[nameOf(o)] = o
	}
	return all
}

func about(kind string, o metav1.Object) string { return kind + " " + nameOf(o) }

func (d *diagnosis) report(about string, c *cause) {
	if c != nil {
		d.findings = append(d.findings, finding.Finding{Level: c.level, About: about, Text: c.text, Fix: c.fix})
	}
}

func (d *diagnosis) age(t metav1.Time) time.Duration { return d.Now.Sub(t.Time).Round(time.Second) }

// isReady reports whether one of a component's pods is ready.
func (d *diagnosis) isReady(c component) bool { return slices.ContainsFunc(d.own[c], rules.Ready) }

// noController returns a cause if no controller can take the next step.
func (d *diagnosis) noController() *cause {
	controller := component{name: "remora-controller"}
	works := func(pod *corev1.Pod) bool { return rules.Ready(pod) && !d.isolated(pod) }
	switch {
	case slices.ContainsFunc(d.own[controller], works):
		return nil
	case d.isReady(controller):
		return stops("allow TCP port 9444 from the controller's pods to the node plugins (docs/operate/replication.md#network)",
			"no controller reaches most of the node plugins")
	case len(d.own[controller]) == 0:
		return stops("install Remora again, or scale up the Deployment remora-controller (docs/start/install.md)",
			"Remora's controller is not running")
	}
	return stops("see why: kubectl -n "+d.OwnNamespace+" describe pods -l "+labelName+"=remora-controller",
		"no controller pod is ready")
}

// isolated reports whether a controller has reported its isolation, and has neither reconnected nor
// restarted since. A restarted controller reports an isolation that persists again.
func (d *diagnosis) isolated(pod *corev1.Pod) bool {
	e := d.newest(pod, controllerEventLifetime, oneOf(rules.ReasonIsolated))
	if e == nil {
		return false
	}
	reconnected := func(r *corev1.Event) bool { return r.InvolvedObject.UID == pod.UID && lastSeen(r).After(lastSeen(e)) }
	predates := func(c corev1.ContainerStatus) bool {
		return c.State.Running == nil || !c.State.Running.StartedAt.After(lastSeen(e))
	}
	// The restart of only one container, such as a service mesh's proxy, proves nothing.
	restarted := len(pod.Status.ContainerStatuses) > 0 && !slices.ContainsFunc(pod.Status.ContainerStatuses, predates)
	return !restarted && !slices.ContainsFunc(d.Reconnections, reconnected)
}

// controllerLog is the fix for a step of the controller that fails for an unknown reason.
func (d *diagnosis) controllerLog(name string) string {
	return fmt.Sprintf("read the controller's errors: kubectl -n %s logs -l %s=remora-controller --tail=-1 | grep %s",
		d.OwnNamespace, labelName, name)
}

// volumeOf returns the Volume that a PersistentVolume names, or nil.
func (d *diagnosis) volumeOf(pv *corev1.PersistentVolume) *v1alpha1.VolumeObject {
	h, err := pvc.ParseHandle(pv.Spec.CSI.VolumeHandle)
	for _, namespace := range []string{cmp.Or(pv.Spec.ClaimRef, &corev1.ObjectReference{}).Namespace, h.Namespace} {
		if o := d.volumes[namespace+"/"+h.Name]; err == nil && o != nil && h.Names(o) {
			return o
		}
	}
	return nil
}
