package simulation

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/health"
)

// gray is how a node that is up has partly failed.
type gray struct {
	zoneLost bool // the end of an earlier crash or drain does not bring the node back
	noAPI    bool // it reaches only the other nodes
	isolated bool // it reaches only the API server
	deaf     bool // it drops replication traffic
	slowDisk bool
}

func (g gray) replicates() bool { return !g.isolated && !g.deaf }

// grayDrill is a failure that does not end until the cluster has dealt with it.
type grayDrill struct {
	*world
	pod    *corev1.Pod // as it was before the failure
	volume *v1alpha1.VolumeObject
	home   *node
}

// surviveGrayFailure sometimes injects one lasting failure beside a pod whose volume is healthy.
func (w *world) surviveGrayFailure() {
	pod := pick(w, func(pod *corev1.Pod) bool {
		o := w.volumeOfPod(pod)
		claim := w.claim(pod.Namespace, claimOf(&pod.Spec))
		return o != nil && rules.Ready(pod) && w.isRedundant(o) && len(o.Status.Members) == 3 && !o.Status.Revert.Active() &&
			w.class(o.Spec.Class) != nil && (claim == nil || !deleting(claim)) && len(w.waitingPods()) == 0
	})
	if pod == nil || !w.chance(60) {
		return
	}
	d := &grayDrill{w, pod, w.volumeOfPod(pod), w.node(pod.Spec.NodeName)}
	own := []*corev1.Pod{w.addOwnPod("remora-controller", d.home)}
	for _, n := range w.nodes {
		own = append(own, w.addOwnPod("remora-node", n))
	}
	w.runFor(time.Minute, 20*time.Second) // since the last move of the pod
	if d.volume = w.volumeOfPod(pod); d.unchanged() == nil && w.isRedundant(d.volume) {
		oneOf(w, d.loseZone, d.isolateNode, d.cutAPI, d.deafenReplica, d.slowDownDisk, d.isolateController)()
	}
	w.log("THE GRAY FAILURE ENDS")
	for _, n := range w.nodes {
		n.gray = gray{}
		n.powerOn()
	}
	for _, pod := range own {
		w.remove(find[*corev1.Pod](w.api.objects, system, pod.Name))
	}
	w.calmSince = time.Now()
	w.awaitPods()
	w.runFor(time.Minute, 20*time.Second)
	w.awaitPlacement()
}

func (w *world) addOwnPod(name string, on *node) *corev1.Pod {
	pod := &corev1.Pod{ObjectMeta: named(system, w.newName(name)), Spec: corev1.PodSpec{NodeName: on.name}}
	pod.Labels = map[string]string{labelName: name}
	setRunning(pod, true)
	w.create(pod)
	return pod
}

func (w *world) runFor(d, step time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end) && w.violation == nil; w.checkSafety() {
		w.turn()
		w.sleep(step)
	}
}

func (d *grayDrill) begin(what string) {
	d.log("GRAY FAILURE: %s; pod %s on %s", what, d.pod.Name, d.home.name)
	d.count("gray failure: " + what)
}

func (d *grayDrill) current() *corev1.Pod {
	return find[*corev1.Pod](d.api.objects, d.pod.Namespace, d.pod.Name)
}

// unchanged returns an error if the pod or a replica has been replaced.
func (d *grayDrill) unchanged() error {
	if pod := d.current(); pod == nil || pod.UID != d.pod.UID {
		return fmt.Errorf("pod %s was deleted", d.pod.Name)
	} else if now := d.volumeOfPod(pod).Status; !slices.Equal(now.Nodes, d.volume.Status.Nodes) {
		return fmt.Errorf("the replicas of pod %s have moved to %v", pod.Name, now.Nodes)
	}
	return nil
}

func (d *grayDrill) requireMoved() {
	for end := time.Now().Add(90 * time.Second); time.Now().Before(end) && d.violation == nil; d.runFor(time.Second, 3*time.Second) {
		if pod := d.current(); pod != nil && pod.Spec.NodeName != d.home.name && d.tryWrite(pod) {
			return
		}
	}
	d.violate("writes resume beside a healthy quorum", fmt.Errorf("pod %s does not write on another node", d.pod.Name))
}

func (d *grayDrill) loseZone() {
	zone := slices.DeleteFunc(slices.Clone(d.nodes), func(n *node) bool { return n.zone != d.home.zone })
	if len(zone) < 2 {
		return
	}
	d.begin("a zone is lost")
	for _, n := range zone {
		n.powerOff()
		n.zoneLost = true
	}
	d.requireMoved()
	d.pod, d.volume = d.current(), d.volumeOfPod(d.pod)
	if d.runFor(3*time.Minute, 30*time.Second); d.violation == nil {
		d.violate("a lost zone is not rebuilt", d.unchanged())
	}
}

func (d *grayDrill) isolateNode() {
	d.begin("a node reaches only the API server")
	d.home.isolated = true
	d.requireMoved()
}

func (d *grayDrill) slowDownDisk() {
	if !d.volume.KeeperOwned() {
		d.begin("the pod's disk is slow")
		d.home.slowDisk = true
		d.requireMoved()
	}
}

// cutAPI separates the pod's node, its zone or all nodes from the API server.
func (d *grayDrill) cutAPI() {
	d.begin("nodes lose the API server")
	extent := d.rng.IntN(3)
	for _, n := range d.nodes {
		if n == d.home || extent == 1 && n.zone == d.home.zone || extent == 2 {
			n.noAPI, n.downSince = true, time.Now()
		}
	}
	d.runFor(3*time.Minute, 15*time.Second)
	d.violate("a lost link to the API server moves nothing", d.unchanged())
}

func (d *grayDrill) deafenReplica() {
	n := d.pickNode(func(n *node) bool { return len(n.mounts) == 0 && slices.Contains(d.volume.Status.Nodes, n.name) })
	if n == nil || len(d.nodes) < 4 {
		return
	}
	d.begin("a replica drops incoming traffic")
	n.deaf = true
	d.runFor(time.Minute, 15*time.Second)
	d.violate("a remedy has hysteresis", d.unchanged())
	if d.runFor(2*time.Minute, 15*time.Second); slices.Contains(d.volumeOfPod(d.pod).Status.Nodes, n.name) {
		d.violate("an unreachable replica is replaced", fmt.Errorf("Volume %s still uses %s", d.volume.Name, n.name))
	}
}

func (d *grayDrill) isolateController() {
	d.begin("the controller reaches only the API server")
	d.faults.controllerIsolated = true
	d.createWorkload("lab", "", d.volume.Spec.Class, 1)
	for end := time.Now().Add(30 * time.Second); time.Now().Before(end) && d.faults.controllerIsolated && d.violation == nil; {
		d.runFor(time.Second, time.Second)
		for o := range each[*v1alpha1.VolumeObject](d.api.objects) {
			if o.Namespace == "lab" && o.Spec.Claim == "" && len(o.Status.Nodes) == 1 {
				d.violate("nothing follows from missing reports", fmt.Errorf("Volume %s starts with one replica", o.Name))
			}
		}
	}
	if d.faults.controllerIsolated {
		d.violate("an isolated controller hands over", errors.New("it still leads"))
	}
}

// obstacles returns what the leader of a volume measures.
func (w *world) obstacles(o *v1alpha1.VolumeObject) *health.Obstacles {
	var found health.Obstacles
	for _, m := range o.Status.Members {
		if n := w.node(m.Node); n == nil || !n.up || !n.replicates() {
			found.Links = append(found.Links, health.FailedLink{Node: m.Node})
		} else if n.slowDisk {
			found.Disks = append(found.Disks, health.SlowDisk{Node: m.Node, Failed: true})
		}
	}
	if len(found.Links)+len(found.Disks) == 0 {
		return nil
	}
	return &found
}

// publishBlocked updates the node's contact with the pods that are blocked because the node is isolated.
func (n *node) publishBlocked(contact *corev1.ConfigMap) {
	var text []byte
	if n.isolated {
		var all []health.Blocked
		for _, pod := range where(n.w.api.objects, func(pod *corev1.Pod) bool { return n.mounts[pod.UID] != nil }) {
			if o := n.w.volumeOfPod(pod); o != nil {
				peers := slices.DeleteFunc(volume.Concerned(o), func(name string) bool { return name == n.name })
				all = append(all, health.Blocked{Volume: o.ID(), Pod: string(pod.UID), Unreachable: peers, CutOff: peers})
			}
		}
		text, _ = json.Marshal(all)
	}
	if health.ParseContact(contact.Name, contact.Data).Blocked != string(text) {
		edit(n.w, contact, func(m *corev1.ConfigMap) { m.Data = health.Contact{Blocked: string(text)}.Data() })
	}
}
