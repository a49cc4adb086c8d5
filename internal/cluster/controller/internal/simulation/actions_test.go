package simulation

import (
	"strings"

	snapv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// action is something that a user does, or a fault.
type action struct {
	name   string
	fault  bool
	weight int
	topics topic
	// do reports whether the action had an effect. It has none if there is no suitable object.
	do func(*world) bool
}

const user, fault = false, true

// topic is a set of features. Each seed concentrates on one or two, so that their actions meet.
type topic uint

const (
	lifecycle topic = 1 << iota // of claims and Volumes
	retention
	sources // clones and restores
	repairs
	classes
	keys
	machines
	etcd
	reverts // and groups
	endOfTopics
	twoSites // only in the seeds with standbys
	oneSite  // never in those

	everywhere topic = endOfTopics - 1
	anywhere   topic = 0 // a fault that half of all seeds have
)

func actions() []action {
	return []action{
		{"create a claim", user, 4, everywhere, (*world).createClaim},
		{"create an annotated workload", user, 2, lifecycle | classes | keys, (*world).createAnnotated},
		{"write", user, 6, everywhere, (*world).writeSomewhere},
		{"start or stop a workload", user, 4, everywhere, (*world).scaleWorkload},
		{"restart a pod", user, 2, machines | etcd | reverts, (*world).restartPod},
		{"grow a claim", user, 5, lifecycle | sources, (*world).growClaim},
		{"change the number of replicas", user, 2, machines, (*world).changeReplicas},
		{"share a claim", user, 3, lifecycle | machines, (*world).shareClaim},
		{"clone a claim", user, 6, sources | repairs | keys | machines | etcd, (*world).cloneClaim},
		{"take a VolumeSnapshot", user, 5, sources | repairs | classes | etcd, (*world).takeVolumeSnapshot},
		{"take a Snapshot", user, 8, retention | classes | keys | etcd | reverts, (*world).takeSnapshot},
		{"create or delete a schedule", user, 3, retention, (*world).toggleSchedule},
		{"set or remove the schedule of a class", user, 2, retention, (*world).toggleClassSchedule},
		{"bind a content to a Snapshot", user, 8, retention, (*world).bindContent},
		{"restore a VolumeSnapshot", user, 10, retention | sources | repairs | classes | etcd, (*world).restoreVolumeSnapshot},
		{"restore a Snapshot", user, 6, retention | keys | machines, (*world).restoreSnapshot},
		{"another cluster stores a snapshot", user, 4, retention | classes | oneSite, (*world).storeInOtherCluster},
		{"recreate a namespace", user, 2, retention | classes | oneSite, (*world).recreateNamespace},
		{"let a namespace inherit", user, 1, retention | classes | oneSite, (*world).grantInheritance},
		{"take a VolumeGroupSnapshot", user, 8, reverts, (*world).takeGroupSnapshot},
		{"delete a VolumeGroupSnapshot", user, 1, reverts, (*world).deleteGroupSnapshot},
		{"revert to a snapshot", user, 12, reverts, (*world).revertVolumes},
		{"cancel a revert", user, 1, reverts, (*world).cancelRevert},
		{"hand a volume over", user, 3, lifecycle | sources, (*world).handOver},
		{"retain a PersistentVolume", user, 3, lifecycle, (*world).retainVolume},
		{"claim an existing Volume", user, 6, everywhere, (*world).claimExisting},
		{"undelete a Volume", user, 3, lifecycle | sources | etcd, (*world).undelete},
		{"delete a claim", user, 3, lifecycle | sources | classes | keys | etcd, (*world).deleteClaim},
		{"delete a bound PersistentVolume", user, 1, lifecycle, (*world).deleteBoundPV},
		{"delete a workload", user, 1, lifecycle, (*world).deleteWorkload},
		{"delete a Volume", user, 1, lifecycle | classes, (*world).deleteVolume},
		{"delete a VolumeSnapshot", user, 5, sources | repairs | classes | etcd, (*world).deleteSomeVolumeSnapshot},
		{"delete a Snapshot", user, 2, retention | sources | reverts, (*world).deleteSnapshot},

		{"demote a claim", user, 8, twoSites, (*world).demote},
		{"promote a claim", user, 8, twoSites, (*world).promote},
		{"discard a superseded claim", user, 5, twoSites, (*world).discard},
		{"create a standby", user, 1, twoSites, (*world).createStandby},
		{"the other site takes a volume over", user, 6, twoSites, (*world).takeOverSomewhere},
		{"the other site writes", user, 3, twoSites, (*world).writeElsewhere},
		{"the other site releases a volume", user, 3, twoSites, (*world).releaseSomewhere},

		{"change a class", user, 2, classes | retention, (*world).changeClass},
		{"change the bucket of a class", user, 3, classes | keys | oneSite, (*world).changeBucket},
		{"move all classes to another bucket", user, 3, classes | retention | sources | oneSite, (*world).moveClasses},
		{"delete or recreate a class", user, 4, classes | keys | oneSite, (*world).toggleClass},
		{"change the class of a workload", user, 3, classes | keys, (*world).changeWorkloadClass},
		{"rotate the wrapping key", user, 6, keys, (*world).rotateWrappingKey},
		{"rotate the recovery key", user, 1, keys, (*world).rotateRecoveryKey},
		{"repair a catalog", user, 12, everywhere, (*world).repairCatalog},
		{"add a node", user, 1, machines, (*world).addNode},
		{"drain a node", user, 5, machines, (*world).drainNode},
		{"evacuate a node", user, 2, machines, (*world).evacuateNode},
		{"cordon a node", user, 2, machines, (*world).cordonNode},
		{"move a replica", user, 3, machines, (*world).requestMove},
		{"add a disk", user, 2, machines | lifecycle, (*world).addDisk},
		{"move a replica to another disk", user, 3, machines, (*world).requestDiskChange},
		{"fill or empty a disk", user, 2, machines | lifecycle, (*world).fillDisk},

		{"a node crashes", fault, 1, anywhere, (*world).crashNode},
		{"a node is lost and replaced", fault, 2, machines, (*world).loseNode},
		{"a node returns with an empty disk", fault, 1, machines, (*world).wipeNode},
		{"the controller is killed", fault, 1, anywhere, (*world).crashController},
		{"the controller is set to die after a write", fault, 3, anywhere, (*world).doomController},
		{"a watch stalls", fault, 3, anywhere, (*world).stallCache},
		{"the API server is flaky", fault, 1, anywhere, (*world).disturbAPI},
		{"etcd is backed up", fault, 4, etcd, (*world).backUpEtcd},
		{"etcd is restored", fault, 4, etcd | oneSite, (*world).restoreEtcd},
		{"etcd is restored during a revert", fault, 4, reverts | oneSite, (*world).restoreDuringRevert},
		{"a clock is skewed", fault, 1, anywhere, (*world).skewClock},
		{"the bucket is down", fault, 1, anywhere, (*world).stopBucket},
		{"the bucket is flaky", fault, 1, anywhere, (*world).disturbBucket},
		{"a catalog is lost", fault, 6, repairs | oneSite, (*world).loseCatalog},
		{"the key service is down", fault, 1, keys, (*world).stopKeyService},
	}
}

func (a action) label() string {
	if a.fault {
		return "fault: " + a.name
	}
	return "action: " + a.name
}

// chooseActions returns the actions of a seed. Each is listed as often as its weight.
func (w *world) chooseActions() (choices []action) {
	var topics []topic
	for t := topic(1); t < endOfTopics; t <<= 1 {
		topics = append(topics, t)
	}
	chosen := oneOf(w, topics...) | oneOf(w, 0, oneOf(w, topics...))
	excluded := twoSites
	if w.standbys {
		chosen, excluded = twoSites|oneOf(w, reverts, sources, reverts|sources, chosen), oneSite
	}
	for _, a := range actions() {
		if a.topics&excluded != 0 {
			continue
		}
		if a.topics&chosen != 0 || a.topics == anywhere && w.chance(50) || w.chance(10) {
			for range a.weight * oneOf(w, 1, 1, 3) {
				choices = append(choices, a)
			}
		}
	}
	return choices
}

// perform tries random actions until one has an effect.
func (w *world) perform(choices []action) {
	for range 10 {
		if a := oneOf(w, choices...); a.do(w) {
			w.log("^ %s", strings.ToUpper(a.label()))
			w.count(a.label())
			return
		}
	}
}

// pick returns a random object that matches and is not being deleted, or nil. match may be nil.
func pick[T client.Object](w *world, match func(T) bool) T {
	return oneOf(w, where(w.api.objects, func(o T) bool { return !deleting(o) && (match == nil || match(o)) })...)
}

func (w *world) pickBoundClaim() *corev1.PersistentVolumeClaim {
	return pick(w, func(c *corev1.PersistentVolumeClaim) bool { return c.Status.Phase == corev1.ClaimBound })
}

func (w *world) pickAnnotated() *appsv1.StatefulSet {
	return pick(w, func(s *appsv1.StatefulSet) bool { return claimOf(&s.Spec.Template.Spec) == "" })
}

func newVolumeSnapshot(namespace, name string) *snapv1.VolumeSnapshot {
	return &snapv1.VolumeSnapshot{Namespace: namespace, Name: name,
		Finalizers: []string{snapshotProtection}}
}
