// Package settings finds the settings that users have made and that are not in effect, and returns
// a warning event for each. The webhook warns only the author of an update, and cannot see a problem
// that arises from the order in which objects are created. Like package rules, this package has no
// I/O and no clock.
//
//	pods.go       what a pod's sidecar fixed when the pod was created
//	volumes.go    what a Volume fixed when it was created, or cannot do at all
//	claims.go     StorageClass parameters and claim annotations that a bound claim ignores
//	schedules.go  schedules that cannot store a snapshot
//	drift.go      the differences that kubectl remora class apply removes
package settings

import (
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/claims"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
)

// ReasonNotApplied is the reason of the event about a setting that is not in effect.
const ReasonNotApplied = "SettingNotApplied"

// State is the observed state of a cluster. claims.State.Link must have been called.
type State struct {
	*claims.State
	// Unserved lists the pods for which spec.LacksSidecar is true.
	Unserved  []*corev1.Pod
	Schedules []*v1alpha1.SnapshotSchedule
	// MaxLimits caps the I/O limits of every volume.
	MaxLimits v1alpha1.IOLimits
}

// Interval is the time between two checks. A check parses the annotations of every pod, which is too
// slow for every pass of the controller. It exceeds health.Expiry, so that two checks never see the
// same report of a sidecar that has ended.
const Interval = 10 * time.Second

// Checker reports what two consecutive checks have found. That leaves out the differences that exist
// only while several objects are being applied, or while a pod is being replaced. The zero value is
// ready to use. It is not safe for concurrent use.
type Checker struct {
	checkedAt time.Time
	found     map[finding]bool
}

type finding struct {
	object  types.UID
	message string
}

// Due reports whether Interval has passed since the last check.
func (k *Checker) Due(now time.Time) bool { return now.Sub(k.checkedAt) >= Interval }

// Check returns the events to record. It does not modify the State.
func (k *Checker) Check(s *State) (confirmed []rules.Action) {
	found := map[finding]bool{}
	for _, a := range examine(s).events() {
		f := finding{a.Object.GetUID(), a.Message}
		found[f] = true
		if k.found[f] {
			confirmed = append(confirmed, a)
		}
	}
	k.checkedAt, k.found = s.Now, found
	return confirmed
}

// check holds the state of one call of examine.
type check struct {
	*State
	claims  map[string]*corev1.PersistentVolumeClaim // by namespace/name
	actions []rules.Action
	drifts  []Drift
	driftOf map[int]string // the class of each action that is about a Drift, by its index
}

// examine finds the settings that are not in effect now.
func examine(s *State) *check {
	c := &check{State: s, driftOf: map[int]string{}, claims: make(map[string]*corev1.PersistentVolumeClaim, len(s.Claims))}
	for _, claim := range s.Claims {
		c.claims[claim.Namespace+"/"+claim.Name] = claim
	}
	for _, pod := range s.Unserved {
		c.unservedPod(pod)
	}
	for _, pod := range s.Pods {
		c.pod(pod)
	}
	for _, o := range s.Volumes {
		c.volume(o)
	}
	c.boundClaims()
	c.schedules()
	return c
}

func (c *check) warn(o rules.Object, reason, format string, args ...any) {
	event := rules.Event{Warning: true, Reason: reason, Message: fmt.Sprintf(format, args...)}
	c.actions = append(c.actions, rules.Action{Verb: rules.Notify, Object: o, Event: event})
}

// notApplied records that a setting is not in effect, why, and how to change that.
func (c *check) notApplied(o rules.Object, setting, cause, fix string) {
	c.warn(o, ReasonNotApplied, "%s is not in effect, because %s; fix: %s", setting, cause, fix)
}

// ofClass names a field of a VolumeClass, with its value.
func ofClass(class, field string, value any) string {
	return fmt.Sprintf("%s: %v of VolumeClass %s", field, value, class)
}
