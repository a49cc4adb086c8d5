//go:build kube

package kube

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	groupv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumegroupsnapshot/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/e2e/internal/ledger"
)

// This file holds the chaos test's reverts, groups and imports.

// revert returns a workload to one of its snapshots. A fault may fail that, but only with the data unchanged.
func (c *chaos) revert(w *workload, random *rand.Rand) {
	if !c.hasStoredSnapshot(w) {
		c.snapshot(w, random)
	}
	i := slices.IndexFunc(c.snapshots, func(s *chaosSnapshot) bool { return s.source == w })
	if i < 0 {
		return
	}
	s := c.snapshots[i]
	c.verify(w) // so that the volume differs from the snapshot
	w.stop()
	c.workloads = slices.DeleteFunc(c.workloads, func(other *workload) bool { return other == w })
	var before int
	c.await("the Volume of "+w.name, func() bool { o := c.object(w.volume); before = o.Reverts(); return o.UID != "" })
	var status v1alpha1.RevertStatus
	c.retry("the revert of "+w.name, func() error {
		o := c.object(w.volume)
		if status = o.Status.Revert; o.Reverts() > before && !status.Active() {
			return nil
		} else if o.UID == "" {
			return errors.New("the API server is unavailable")
		}
		// The command follows a revert that it has requested before.
		out, err := c.remora("snapshot", "revert", either(w.claim, w.name, w.volume)+"@"+s.name, "--restart", "--wait=20s")
		return fmt.Errorf("%s: %w", out, cmp.Or(err, errors.New("it has just ended")))
	})
	c.logf("the revert of %s to %s has ended: %s %s", w.name, s.name, status.Phase, status.Message)
	if c.count("outcome", "revert "+string(status.Phase)); status.Phase == v1alpha1.RevertSucceeded {
		w.history = s.history.Fork(s.history.Acknowledged())
	}
	c.startClient(w)
	c.verify(w)
}

// groupSnapshot takes a VolumeGroupSnapshot of two claims. Each member becomes a snapshot like any other.
func (c *chaos) groupSnapshot(w *workload, _ *rand.Rand) {
	i := slices.IndexFunc(c.workloads, func(other *workload) bool { return other != w && other.claim && other.standby == w.standby })
	if i < 0 {
		return
	}
	c.named++
	name, sources := fmt.Sprint("g", c.named), []*workload{w, c.workloads[i]}
	c.must("label", "pvc", "--overwrite", w.name, sources[1].name, "group="+name)
	since := []ledger.Seq{w.history.Acknowledged(), sources[1].history.Acknowledged()}
	c.mustApply(groupSnapshot(name, name))
	var members map[string]string
	failed := false
	c.await("VolumeGroupSnapshot "+name, func() bool {
		var o groupv1.VolumeGroupSnapshot
		if c.k.objects.Get(c.t.Context(), client.ObjectKey{Namespace: c.name, Name: name}, &o) == nil && o.Status != nil && o.Status.Error != nil {
			c.pending(*cmp.Or(o.Status.Error.Message, new("")))
			failed = o.Status.CreationTime != nil && !*cmp.Or(o.Status.ReadyToUse, new(false)) // an error before the freeze is retried
		}
		members = c.readyMembers(name)
		return failed || len(members) == len(sources)
	})
	if failed {
		c.count("outcome", "failed group")
		c.must("delete", "volumegroupsnapshot", name, "--ignore-not-found", "--wait=false")
		return
	}
	for i, source := range sources {
		c.snapshots = append(c.snapshots, &chaosSnapshot{name: members[source.name], group: name, source: source,
			mebibytes: source.mebibytes, history: source.history.Fork(since[i])})
	}
	for len(c.snapshots) > maxSnapshots {
		c.deleteSnapshot(c.snapshots[0])
	}
}

// importClone clones a claim into another namespace, and hands its PersistentVolume back as Velero's data
// mover does.
func (c *chaos) importClone(source *workload, _ *rand.Rand) {
	w := c.newWorkload(source.workloadKind)
	w.mebibytes = source.mebibytes
	c.logf("import a clone of %s as %s", source.name, w)
	inMover := func(args ...string) {
		c.retry("kubectl "+strings.Join(args, " "), func() error { _, err := c.mover.try(args...); return err })
	}
	since := source.history.Acknowledged()
	temporary := strings.Replace(fromClaim(c.claimOf(w), source.name), "metadata: {",
		"metadata: {annotations: {"+v1alpha1.AnnotationSourceNamespace+": "+c.name+"}, ", 1)
	c.retry("the temporary claim", func() error { return c.mover.tryApply(temporary) })
	var pv string
	c.await("the temporary claim to be bound", func() bool { pv = c.mover.claim(w.name).Spec.VolumeName; return pv != "" })
	w.history = source.history.Fork(since)
	inMover("patch", "pv", pv, "-p", `{"spec":{"persistentVolumeReclaimPolicy":"Retain"}}`)
	inMover("delete", "pvc", w.name, "--ignore-not-found", "--timeout=20s")
	inMover("patch", "pv", pv, "--type=merge", "-p",
		fmt.Sprintf(`{"spec":{"claimRef":{"namespace":%q,"name":%q,"uid":null,"resourceVersion":null}}}`, c.name, w.name))
	c.deploy(w, withSpec(c.claimOf(w), "volumeName: "+pv))
	c.startClient(w)
	c.verify(w)
}
