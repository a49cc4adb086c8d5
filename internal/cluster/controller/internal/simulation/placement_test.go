package simulation

import (
	"errors"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/volume/health"
	"github.com/remora-storage/remora/volume/placement"
	"github.com/remora-storage/remora/volume/report"
)

// A node has one or two disks. Each always keeps minFree, so that it can take a replica.
const (
	diskSize = 48 * gibibyte
	minFree  = 6 * gibibyte

	firstDisk, secondDisk, secondDiskID = "/disk", "/second", "b"
)

// moves is what the simulation has seen of rebalancing since the faults ended.
type moves struct {
	policy  placement.Policy
	current map[string]v1alpha1.Move // by volume ID
	left    map[[2]string]bool       // the volume IDs and nodes or disks that a move has separated
	last    time.Time                // when a move was last in progress
}

func contentOf(o *v1alpha1.VolumeObject) int64 { return min(o.Spec.Size*7/10, 3*gibibyte) }

func (n *node) reportDisks() []health.Disk {
	used := map[bool]int64{false: gibibyte + n.otherFiles, true: gibibyte}
	for _, r := range n.records {
		for _, p := range r.replicas {
			used[p.onSecondDisk] += contentOf(r.object)
		}
	}
	disks := []health.Disk{{Path: firstDisk, Used: used[false], Free: max(diskSize-used[false], minFree)}}
	if n.hasSecondDisk {
		disks = append(disks, health.Disk{ID: secondDiskID, Path: secondDisk, Used: used[true], Free: max(diskSize-used[true], minFree)})
	}
	return disks
}

func (w *world) addDisk() bool {
	n := w.pickNode(func(n *node) bool { return !n.hasSecondDisk })
	if n != nil {
		n.hasSecondDisk = true
	}
	return n != nil
}

// requestDiskChange asks for a move within a node, without checking that it is possible.
func (w *world) requestDiskChange() bool {
	n := w.pickNode(func(n *node) bool { return n.hasSecondDisk })
	o := pick(w, func(o *v1alpha1.VolumeObject) bool { return n != nil && slices.Contains(o.Status.Nodes, n.name) })
	if o != nil {
		w.annotateMove(o, v1alpha1.Move{From: n.name, To: n.name, Disk: oneOf(w, secondDisk, secondDisk, firstDisk)})
	}
	return o != nil
}

func (w *world) fillDisk() bool {
	oneOf(w, w.nodes...).otherFiles = int64(w.rng.IntN(40)) * gibibyte
	return true
}

// requestMove does what kubectl remora move does, without its checks.
func (w *world) requestMove() bool {
	o := pick(w, func(o *v1alpha1.VolumeObject) bool { return len(o.Status.Nodes) > 1 })
	to := w.pickNode(func(n *node) bool { return o != nil && !slices.Contains(o.Status.Nodes, n.name) })
	if to == nil {
		return false
	}
	w.annotateMove(o, v1alpha1.Move{From: oneOf(w, o.Status.Nodes...), To: to.name})
	return true
}

func (w *world) annotateMove(o *v1alpha1.VolumeObject, m v1alpha1.Move) {
	edit(w, o, func(o *v1alpha1.VolumeObject) {
		metav1.SetMetaDataAnnotation(&o.ObjectMeta, v1alpha1.AnnotationMove, rules.FormatMove(m))
	})
}

// cordonNode cordons a node, and does not drain it.
func (w *world) cordonNode() bool {
	n := w.pickNode(func(n *node) bool { return !n.cordonedOnly && n.cordonedSince.IsZero() })
	if n != nil {
		n.cordonedOnly = true
		w.after(w.between(10*time.Second, 3*time.Minute), func() { n.cordonedOnly = n.cordonedOnly && w.calm })
	}
	return n != nil
}

func (w *world) nodeObject(name string) *corev1.Node {
	return find[*corev1.Node](w.api.objects, "", name)
}

// isRedundant reports whether a volume has several replicas, and all are in sync.
func (w *world) isRedundant(o *v1alpha1.VolumeObject) bool {
	behind := func(m v1alpha1.Member) bool {
		n := w.node(m.Node)
		return n == nil || m.Role != v1alpha1.RoleVoter || n.reportReplica(o, m).State != report.InSync
	}
	return o.Status.Phase == v1alpha1.VolumeReady && !deleting(o) && len(o.Status.Members) >= max(3, o.Spec.Replicas) &&
		!slices.ContainsFunc(o.Status.Members, behind)
}

// awaitPlacement runs the cluster until no replica moves any more.
func (w *world) awaitPlacement() {
	w.moves.current, w.moves.left, w.moves.last = map[string]v1alpha1.Move{}, map[[2]string]bool{}, time.Now()
	w.eventually(time.Hour, func() { w.violate("no move returns a replica", w.followMoves()) },
		property{"every volume survives the loss of a zone", (*world).checkZones},
		property{"moves end", func(w *world) error {
			if time.Since(w.moves.last) < 15*time.Second {
				return errors.New("a replica has moved recently")
			}
			return nil
		}})
}

// followMoves returns an error if a move returns a replica to a node that an earlier move took it from.
// Before that, a volume may have to follow its pod, or finish what a user has requested.
func (w *world) followMoves() error {
	for o := range each[*v1alpha1.VolumeObject](w.api.objects) {
		m, known := o.Status.Move, w.moves.current[o.ID()]
		_, seen := w.moves.current[o.ID()]
		if w.moves.current[o.ID()] = m; o.Annotations[v1alpha1.AnnotationMove] != "" {
			delete(w.moves.current, o.ID())
		}
		if m.To == "" || !w.hasQuorum(o) || w.isLost(o.ID()) {
			continue
		}
		if w.moves.last = time.Now(); m == known || !seen {
			continue
		}
		w.count("outcome: a replica is rebalanced")
		from, to := m.From, m.To
		if from == to {
			from, to = from+map[string]string{firstDisk: secondDisk, secondDisk: firstDisk}[m.Disk], to+m.Disk
		}
		if w.moves.left[[2]string{o.ID(), to}] {
			return fmt.Errorf("Volume %s moves back to %s", o.Name, to)
		}
		w.moves.left[[2]string{o.ID(), from}] = true
	}
	return nil
}

// checkZones relies on each of the three zones having a node.
func (w *world) checkZones() error {
	for o := range each[*v1alpha1.VolumeObject](w.api.objects) {
		if !w.isRedundant(o) {
			continue
		}
		inZone := map[string]int{}
		for _, m := range o.Status.Members {
			zone := w.node(m.Node).zone
			if inZone[zone]++; inZone[zone] > len(o.Status.Members)/2 {
				return fmt.Errorf("Volume %s has %d of %d replicas in zone %s", o.Name, inZone[zone], len(o.Status.Members), zone)
			}
		}
	}
	return nil
}

// replacePool sometimes does what a blue-green upgrade does to a cluster without faults: it cordons all
// nodes, adds three, and deletes the old ones without a drain.
func (w *world) replacePool() {
	var redundant []string
	for o := range each[*v1alpha1.VolumeObject](w.api.objects) {
		getsOnlyReplica := o.AwaitsSource() && o.Spec.Replicas <= 1 // on the node of its source
		if !w.isRedundant(o) && len(o.Status.Members) > 0 || len(o.Status.Members) > 3 || getsOnlyReplica {
			return // it would be lost
		}
		redundant = append(redundant, o.Name)
	}
	if len(redundant) == 0 || !w.chance(30) {
		return
	}
	w.log("THE NODE POOL IS REPLACED")
	w.count("action: replace the node pool")
	old := w.nodes
	w.nodes = nil
	for range 3 {
		w.addNode()
	}
	for _, n := range old {
		n.cordonedOnly = true
	}
	w.nodes = slices.Concat(old, w.nodes)
	for end := time.Now().Add(5 * time.Minute); time.Now().Before(end); w.sleep(oneOf(w, time.Second, 20*time.Second)) {
		w.turn()
	}
	for _, t := range w.eachTombstone(w.api.objects) { // the replicas of a deleted volume do not move
		w.promises.forfeited[t.Volume.ID()] = true
	}
	for _, n := range old {
		n.powerOff()
	}
	w.nodes, w.calmSince = w.nodes[len(old):], time.Now()
	w.violate("an upgrade that replaces the node pool loses no volume", w.checkVolumes())
	w.awaitPods()
	w.awaitPlacement()
}
