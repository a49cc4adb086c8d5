package waiting

import (
	"cmp"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/remora-storage/remora/internal/finding"
	"github.com/remora-storage/remora/internal/shell"
)

// A component repeats its event for as long as the cause lasts, so an older event is outdated.
const (
	nodeEventLifetime       = 10 * time.Minute
	controllerEventLifetime = 35 * time.Minute
)

// lastSeen returns when an event last occurred. Each event API records that in another field.
func lastSeen(e *corev1.Event) time.Time {
	if e.Series != nil {
		return e.Series.LastObservedTime.Time
	}
	return cmp.Or(e.LastTimestamp.Time, e.EventTime.Time, e.CreationTimestamp.Time)
}

// byObject returns the events of each object, newest first.
func byObject(events []*corev1.Event) map[types.UID][]*corev1.Event {
	events = slices.Clone(events)
	slices.SortStableFunc(events, func(a, b *corev1.Event) int { return lastSeen(b).Compare(lastSeen(a)) })
	all := map[types.UID][]*corev1.Event{}
	for _, e := range events {
		all[e.InvolvedObject.UID] = append(all[e.InvolvedObject.UID], e)
	}
	return all
}

// newest returns an object's newest warning that matches and is at most lifetime old, or nil. It
// ignores other namespaces, whose tenants can name any object in an event.
func (d *diagnosis) newest(o metav1.Object, lifetime time.Duration, match func(*corev1.Event) bool) *corev1.Event {
	for _, e := range d.events[o.GetUID()] {
		if e.Namespace == o.GetNamespace() && d.Now.Sub(lastSeen(e)) <= lifetime && match(e) {
			return e
		}
	}
	return nil
}

// oneOf matches the events that have one of the given reasons.
func oneOf(names ...string) func(*corev1.Event) bool {
	return func(e *corev1.Event) bool { return slices.Contains(names, e.Reason) }
}

// fromRemora reports whether the node plugin or the controller recorded an event.
func fromRemora(e *corev1.Event) bool { return strings.HasPrefix(e.Source.Component, "remora-") }

// fromMessage returns a cause whose text is a message. The fix never comes from the message, because a
// tenant can write an event, or the value that a message quotes.
func fromMessage(level finding.Level, message, fix string) *cause {
	message = strings.Join(strings.Fields(message), " ")
	return &cause{level, strings.ReplaceAll(message, "; fix: ", "; the message suggests: "), fix}
}

// fromEvent returns the cause in one of Remora's events, or nil if e is nil.
func fromEvent(e *corev1.Event) *cause {
	if e == nil {
		return nil
	}
	return fromMessage(finding.Stops, e.Message, fixOf(e.Reason))
}

// fixOf returns the fix for the reason of an event.
func fixOf(event string) string {
	switch event {
	case "VolumeBusy":
		return "stop the other pod, or give this pod its own volume"
	case "VolumeWritingBack":
		return "wait, and check that the kubelet and the node plugin of that node are running"
	case "NotOptedIn":
		return optIn("NAMESPACE")
	case "VolumeMissing":
		return "recover the Volume; kubectl remora undelete -A lists the deleted ones"
	case "DeviceHeld":
		return "deactivate the device's content on its node (docs/use/raw-devices.md#prepare-the-nodes)"
	case "VolumeElsewhere":
		return "make the replica's node available, and delete this pod so that it is scheduled again"
	case "DiskMissing":
		return "mount the node's original disk again, or delete this pod so that it can start on another node"
	case "KeyUnavailable":
		return "restore access to the key service (docs/operate/security.md#during-an-outage)"
	case "RestoreFailed", "CloneFailed":
		return "correct the error; the attempt is repeated automatically (docs/operate/troubleshooting.md#a-snapshot-or-restore-fails)"
	case "DiskFailed", "DiskDamaged":
		return "see docs/operate/troubleshooting.md#a-block-backed-volume-fails"
	case "ReplicaFailed":
		return "check the disk of the node that the message names (docs/backup/verify-and-repair.md#check-a-disk)"
	}
	return "correct what the message names; see " + shell.Word(event) + " in docs/reference/events.md"
}
