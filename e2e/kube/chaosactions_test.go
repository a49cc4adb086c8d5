//go:build kube

package kube

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
)

// The chaos test keeps the number of workloads within these bounds.
const minWorkloads, maxWorkloads = 3, 6

// action is something that a user does in the chaos test. A fault may be in progress, so an action
// retries its steps, and returns once its effect is complete.
type action struct {
	name string
	// applies reports whether the action is possible with a workload. If nil, it always is.
	applies func(*chaos, *workload) bool
	perform func(*chaos, *workload, *rand.Rand)
}

func chaosActions() []action {
	hasClaim := func(_ *chaos, w *workload) bool { return w.claim }
	hasSnapshots := func(c *chaos, _ *workload) bool { return len(c.snapshots) > 0 }
	return []action{
		{"create", nil, (*chaos).create},
		{"delete", func(c *chaos, _ *workload) bool { return len(c.workloads) > minWorkloads }, (*chaos).delete},
		{"move", nil, (*chaos).move},
		{"grow", nil, (*chaos).grow},
		{"share", func(_ *chaos, w *workload) bool { return w.shares() }, (*chaos).share},
		{"retain", hasClaim, (*chaos).retain},
		{"undelete", nil, (*chaos).undelete},
		{"snapshot", nil, (*chaos).snapshot},
		{"snapshot", nil, (*chaos).snapshot},
		{"clone", hasClaim, (*chaos).clone},
		{"restore", hasSnapshots, (*chaos).restoreAny},
		{"revert", nil, (*chaos).revert},
		{"group-snapshot", hasClaim, (*chaos).groupSnapshot},
		{"import", hasClaim, (*chaos).importClone},
		{"switchover", nil, (*chaos).switchOver},
		{"delete-snapshot", hasSnapshots, (*chaos).deleteAnySnapshot},
		{"repair-bucket", (*chaos).hasStoredSnapshot, (*chaos).repairBucket},
		{"change-class", nil, (*chaos).toggleEviction},
		{"change-bucket", nil, (*chaos).changeBucket},
		{"drill", nil, (*chaos).drill},
		{"second-cluster", nil, (*chaos).secondCluster},
		{"recreate-namespace", nil, (*chaos).recreateNamespace},
		{"expire-source", nil, (*chaos).expireSource},
		{"delete-class", nil, (*chaos).deleteClass},
		{"rotate-key", nil, (*chaos).rotateRecoveryKey},
	}
}

// selectedActions returns the actions that the flag -chaos-actions names, or all.
func selectedActions(t *testing.T) (chosen []action) {
	all := chaosActions()
	if *chaosActs == "" {
		return all
	}
	for name := range strings.SplitSeq(*chaosActs, ",") {
		i := slices.IndexFunc(all, func(a action) bool { return a.name == name })
		require.GreaterOrEqual(t, i, 0, "-chaos-actions: there is no action %q; see chaosActions", name)
		chosen = append(chosen, all[i])
	}
	return chosen
}

// act performs an action with a random workload, if it applies to any.
func (c *chaos) act(random *rand.Rand, a action) {
	candidates := slices.DeleteFunc(slices.Clone(c.workloads), func(w *workload) bool {
		return a.applies != nil && !a.applies(c, w)
	})
	if len(candidates) == 0 {
		return
	}
	w := candidates[random.IntN(len(candidates))]
	c.logf("action %s, with %s", a.name, w)
	a.perform(c, w, random)
	c.count("action", a.name)
	if len(c.workloads) > maxWorkloads {
		c.logf("too many workloads: delete %s", c.workloads[0])
		c.remove(c.workloads[0])
		c.count("action", "delete")
	}
}

// start creates a workload with an empty volume.
func (c *chaos) start(k workloadKind) *workload {
	w := c.newWorkload(either(*chaosRaw, k.asDevice(), k))
	c.launch(w)
	return w
}

// startEveryKind starts workloads that together have every kind of volume and mount, and waits until
// all of them write to three replicas.
func (c *chaos) startEveryKind() {
	for _, k := range []workloadKind{
		{mount: localMount, postgres: true, claim: true},
		{mount: localMount, block: true},
		{mount: localMount, cold: true},
		{mount: localMount, claim: true, standby: true},
		{mount: localMount, claim: true, raw: true},
		{mount: remoteMount, claim: true},
		{mount: sharedMount, claim: true},
	} {
		c.start(k)
	}
	c.verify(c.workloads...)
	c.awaitRedundancy()
}

func (c *chaos) launch(w *workload) {
	c.logf("start %s", w)
	c.deploy(w, c.claimOf(w))
	c.startClient(w)
}

func (c *chaos) create(_ *workload, random *rand.Rand) {
	mounts := []mountKind{localMount, localMount, remoteMount, sharedMount}
	k := kindOf(random.IntN(16)).through(mounts[random.IntN(len(mounts))])
	c.verify(c.start(either(random.IntN(3) == 0, k.asDevice(), k)))
}

func (c *chaos) delete(w *workload, _ *rand.Rand) { c.remove(w) }

// move deletes the pod of a workload, and does not wait for its successor.
func (c *chaos) move(w *workload, _ *rand.Rand) {
	if w.mount == remoteMount {
		c.undeploy(w)
		w.atReplica = !w.atReplica
		c.mustApply(c.manifest(w))
		return
	}
	c.must("delete", "pods", "-l", "app="+w.name, "--wait=false")
}

// grow enlarges a volume, and replaces its pod. Without CAP_SYS_RESOURCE, ext4 grows only then.
func (c *chaos) grow(w *workload, random *rand.Rand) {
	w.mebibytes += 128
	if !w.claim {
		c.mustApply(c.manifest(w))
		c.await(w.name+" to grow", func() bool { return int64(c.object(w.volume).Spec.Size) == int64(w.mebibytes)<<20 })
		return
	}
	c.must("patch", "pvc", w.name, "-p", `{"spec":{"resources":{"requests":{"storage":"`+w.size()+`"}}}}`)
	if w.block {
		c.await(w.name+" to grow", func() bool { return int64(c.object(w.volume).Spec.Size) == int64(w.mebibytes)<<20 })
		c.move(w, random)
	}
	c.await("claim "+w.name+" to grow", func() bool {
		return c.claim(w.name).Status.Capacity.Storage().Value() == int64(w.mebibytes)<<20
	})
}

// share rolls a Deployment, whose new pod gets the claim of the old one.
func (c *chaos) share(w *workload, _ *rand.Rand) {
	c.must("rollout", "restart", w.resource())
	c.retry("the rollout of "+w.name, func() error {
		_, err := c.try("rollout", "status", w.resource(), "--timeout=20s")
		return err
	})
}

// retain deletes a claim whose PersistentVolume is retained, and binds a new claim to it.
func (c *chaos) retain(w *workload, _ *rand.Rand) {
	pv := c.setReclaimPolicy(w, corev1.PersistentVolumeReclaimRetain)
	c.undeploy(w)
	var class *string
	c.await("the class of "+w.name, func() bool { class = c.claim(w.name).Spec.StorageClassName; return class != nil })
	c.must("delete", "pvc", w.name, "--ignore-not-found", "--wait=false")
	c.awaitAbsent("pvc", w.name)
	c.must("patch", "pv", pv, "--type=merge", "-p", `{"spec":{"claimRef":null}}`)
	c.mustApply(withSpec(w.claimIn(fmt.Sprintf("%q", *class)), "volumeName: "+pv))
	c.mustApply(c.manifest(w))
	c.verify(w)
}

// undelete deletes a volume, and recovers it.
func (c *chaos) undelete(w *workload, _ *rand.Rand) {
	c.undeploy(w)
	c.deleteVolume(w)
	c.retry("the undelete of "+w.volume, func() error {
		if c.object(w.volume).UID != "" {
			return nil
		}
		_, err := c.remora("undelete", w.volume)
		return err
	})
	if w.claim {
		c.retry("the claim of "+w.volume, func() error {
			if c.claim(w.name).UID != "" {
				return nil
			}
			_, err := c.remora("claim", w.volume)
			return err
		})
	}
	c.mustApply(c.manifest(w))
	c.verify(w)
}

// toggleEviction removes the limit of the cold class, which recalls its data, or sets it again.
func (c *chaos) toggleEviction(*workload, *rand.Rand) {
	c.evicts = !c.evicts
	c.must("patch", "volumeclass", c.volumeClass(true), "--type=merge", "-p",
		`{"spec":{"evictAbove":`+either(c.evicts, `"16Mi"`, "null")+`}}`)
}

// deleteClass tries to delete the class of a workload, which must be refused once the webhook is up.
// It is a dry run, because the API server admits the deletion while the webhook is down.
func (c *chaos) deleteClass(w *workload, _ *rand.Rand) {
	c.retry("the refusal to delete a class", func() error {
		_, err := c.try("delete", "volumeclass", c.classOf(w.workloadKind), "--dry-run=server")
		if err == nil {
			return errors.New("the deletion was admitted")
		}
		if strings.Contains(err.Error(), "cannot be deleted") {
			return nil
		}
		return err
	})
}

func (c *chaos) rotateRecoveryKey(*workload, *rand.Rand) {
	file := filepath.Join(c.t.TempDir(), "recovery.key")
	out, err := exec.Command(filepath.Join(c.k.root, "bin", "remora"), "key", "new", file).Output()
	require.NoError(c.t, err)
	public := strings.TrimSpace(string(out))
	for _, class := range []string{c.volumeClass(false), c.volumeClass(true), c.remoteClass(), c.standbyClass()} {
		c.must("patch", "volumeclass", class, "--type=merge", "-p",
			fmt.Sprintf(`{"spec":{"bucket":{"recoveryKey":%q,"retiredKey":%q}}}`, public, c.bucket.public))
	}
	c.bucket.public, c.recoveryKeys = public, append(c.recoveryKeys, file)
}
