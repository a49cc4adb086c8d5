package selftest

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cmd/internal/admin/snapshots"
	"github.com/remora-storage/remora/cmd/internal/selftest/probe"
	"github.com/remora-storage/remora/internal/finding"
	"github.com/remora-storage/remora/volume/pvc"
)

const (
	claimName    = "data"
	restoredName = "restored"
	snapshotName = "selftest"
	claimBytes   = 512 << 20 // enough for XFS in block mode
)

// trial is the state of the steps that use a volume.
type trial struct {
	*test
	hardware hardware
	pod      *corev1.Pod // uses the claim
	members  []string    // the nodes of the volume
	written  probe.Content
}

func (t *test) tryVolume(ctx context.Context, h hardware) {
	v := &trial{test: t, hardware: h}
	skip := func(about, why string) {
		if !t.failed && ctx.Err() == nil {
			t.report(finding.Finding{Level: finding.Warns, About: about, Text: "not tested, because " + why})
		}
	}
	t.step(ctx, "volume", "creating a volume", v.create)
	t.step(ctx, "commits", "measuring commits", v.measureCommits)
	t.step(ctx, "sidecar", "restarting the sidecar", v.restartSidecar)
	if t.plan.class.Replicas > 1 {
		t.step(ctx, "move", "moving the pod", v.move)
	} else {
		skip("move", "class "+t.plan.class.Name+" has one replica, so its volumes do not survive the loss of a node")
	}
	if t.plan.settings.Bucket.URL != "" {
		t.step(ctx, "snapshot", "taking a snapshot", v.snapshot)
		t.step(ctx, "restore", "restoring the snapshot", v.restore)
	} else {
		skip("snapshot", "class "+t.plan.class.Name+" has no bucket (docs/backup/snapshots.md#set-up)")
	}
}

func (v *trial) create(ctx context.Context) (_ string, err error) {
	began, class := time.Now(), v.plan.class
	claim := &corev1.PersistentVolumeClaim{Namespace: v.box.name, Name: claimName,
		Spec: corev1.PersistentVolumeClaimSpec{StorageClassName: &v.plan.storageClass,
			AccessModes: []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce},
			Resources:   corev1.VolumeResourceRequirements{Requests: pvc.Storage(min(max(claimBytes, class.MinSize), class.MaxSize))}}}
	if err := v.objects.Create(ctx, claim); err != nil {
		return "", err
	}
	if v.pod, err = v.box.start(ctx, v.box.claimProbe("writer", claimName, v.plan.usable)); err != nil {
		return "", err
	}
	mounted := time.Since(began)
	if v.written, err = call[probe.Content](ctx, v.box, v.pod.Name, probe.WriteContent, nil); err != nil {
		return "", err
	} else if err := v.awaitReplicas(ctx); err != nil {
		return "", err
	}
	return fmt.Sprintf("mounted on %s after %.1f s; wrote %d MiB, which is on %s", v.pod.Spec.NodeName, mounted.Seconds(),
		v.written.Bytes>>20, strings.Join(v.members, ", ")), nil
}

// awaitReplicas waits until the volume has all replicas of its class in sync.
func (v *trial) awaitReplicas(ctx context.Context) error {
	return poll(ctx, func() error {
		var all v1alpha1.VolumeObjectList
		if err := v.objects.List(ctx, &all, client.InNamespace(v.box.name)); err != nil {
			return err
		}
		i := slices.IndexFunc(all.Items, func(o v1alpha1.VolumeObject) bool { return o.Spec.Claim == claimName })
		if i < 0 {
			return fmt.Errorf("claim %s has no Volume", claimName)
		}
		status := all.Items[i].Status
		var inSync, total int
		if _, _ = fmt.Sscanf(status.Copies, "%d/%d", &inSync, &total); inSync < max(total, v.plan.class.Replicas) {
			return fmt.Errorf("%d of %d replicas are in sync", inSync, v.plan.class.Replicas)
		}
		v.members = nil
		for _, m := range status.Members {
			v.members = append(v.members, m.Node)
		}
		slices.Sort(v.members)
		return nil
	})
}

func (v *trial) measureCommits(ctx context.Context) (string, error) {
	took, err := call[probe.Latency](ctx, v.box, v.pod.Name, probe.MeasureSync, nil)
	text := fmt.Sprintf("a 4 KiB write and its sync take %s (slowest: %s)", formatLatency(took.Median), formatLatency(took.Max))
	if least := v.hardware.minCommit(v.pod.Spec.NodeName, v.members); least > 0 {
		text += "; the minimum for these disks and links is " + formatLatency(least)
	}
	return text, err
}

func (v *trial) restartSidecar(ctx context.Context) (string, error) {
	r, err := call[probe.Restart](ctx, v.box, v.pod.Name, probe.RestartSidecar, nil)
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("killed and restarted; commits paused for %s, without errors", formatLatency(r.Pause)), v.verify(ctx, v.pod)
}

func (v *trial) move(ctx context.Context) (_ string, err error) {
	began, from := time.Now(), v.pod.Spec.NodeName
	if err := v.box.delete(ctx, v.pod); err != nil {
		return "", err
	}
	others := slices.DeleteFunc(slices.Clone(v.plan.usable), func(node string) bool { return node == from })
	if v.pod, err = v.box.start(ctx, v.box.claimProbe("moved", claimName, others)); err != nil {
		return "", err
	}
	return fmt.Sprintf("the pod moved from %s to %s in %.1f s, with all its data", from, v.pod.Spec.NodeName, time.Since(began).Seconds()),
		v.verify(ctx, v.pod)
}

func (v *trial) snapshot(ctx context.Context) (string, error) {
	began := time.Now()
	err := snapshots.SnapshotVolume(ctx, v.box.admin, claimName, snapshotName, false, v.StepTimeout)
	return fmt.Sprintf("stored in the bucket of class %s in %.1f s", v.plan.class.Name, time.Since(began).Seconds()), err
}

func (v *trial) restore(ctx context.Context) (string, error) {
	began := time.Now()
	if err := snapshots.Restore(ctx, v.box.admin, snapshots.RestoreRequest{From: claimName + "@" + snapshotName, To: restoredName}); err != nil {
		return "", err
	}
	pod, err := v.box.start(ctx, v.box.claimProbe(restoredName, restoredName, v.plan.usable))
	if err == nil {
		err = v.verify(ctx, pod)
	}
	return fmt.Sprintf("a new claim has all the data after %.1f s", time.Since(began).Seconds()), err
}

func (v *trial) verify(ctx context.Context, pod *corev1.Pod) error {
	read, err := call[probe.Content](ctx, v.box, pod.Name, probe.VerifyContent, nil)
	if err == nil && read != v.written {
		err = fmt.Errorf("pod %s read %d bytes with checksum %s, but %d bytes with checksum %s were written", pod.Name,
			read.Bytes, read.SHA256, v.written.Bytes, v.written.SHA256)
	}
	return err
}
