package snapshots

import (
	"context"
	"errors"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/schedule"
	"github.com/remora-storage/remora/tiering/group"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/pvc"
	"github.com/remora-storage/remora/webhook/spec"
)

// An empty selector selects unrelated workloads, so one of them must not cost the others their backup.
// Its group is still either complete or failed:
//
//  1. The group also captures the volumes of pods that have not started, instead of waiting for them.
//  2. A schedule snapshots the rest separately, one workload at a time. That is each volume without a
//     pod, and every volume if the group fails.

// wholeNamespace reports whether a spec selects all volumes of all pods.
func wholeNamespace(s v1alpha1.SnapshotSpec) bool {
	return s.Selector != nil && len(s.Selector.MatchLabels)+len(s.Selector.MatchExpressions)+len(s.Volumes) == 0
}

// addWaiting adds the volumes that pods mount without serving them: the pods are not running, or are guests of
// a same-node claim. class names the bucket of the chosen volumes.
func (p *pods) addWaiting(ctx context.Context, s v1alpha1.SnapshotSpec, chosen []group.Pod, waiting []*corev1.Pod, class string,
) ([]group.Pod, error) {
	state := p.State()
	for _, o := range p.volumes {
		i := slices.IndexFunc(waiting, func(pod *corev1.Pod) bool { return p.mounts(pod, o) })
		if i < 0 || !volume.NeedsBackup(o) || hasVolume(chosen, o) {
			continue
		}
		name, d := nameOf(state, o), p.admit(ctx, o)
		switch own := bucketClass(state, o); {
		case p.classes[own].Bucket.URL != p.classes[class].Bucket.URL:
			return nil, fmt.Errorf("volume %s of pod %s does not use the bucket of class %s, but all volumes of a snapshot "+
				"must use the same bucket; fix: give class %s that spec.bucket, or narrow the selector", name, waiting[i].Name, class, own)
		case d.Verdict != volume.Admit:
			return nil, transientError{d.Err()}
		case hasHooks(s) && waiting[i].Status.Phase == corev1.PodRunning:
			return nil, fmt.Errorf("claim %s of pod %s is served by pod %s, whose hooks would not run; fix: select that pod too, "+
				"or name the other volumes in spec.volumes", name, waiting[i].Name, o.Status.OwnerPod)
		case hasHooks(s) && state.InUse(o):
			return nil, notRunning("pod %s is not running", waiting[i].Name)
		}
		more, err := p.chooseClaim(ctx, name, o, false)
		if err != nil {
			return nil, err
		}
		chosen = mergePods(chosen, more)
	}
	return chosen, nil
}

// mounts reports whether a pod uses a volume, or will once it starts.
func (p *pods) mounts(pod *corev1.Pod, o *v1alpha1.VolumeObject) bool {
	for _, use := range pvc.Uses(pod) {
		if bound := p.bound[pod.Namespace+"/"+use.Claim]; bound != nil && bound.Name == o.Name {
			return true
		}
	}
	return o.Spec.Claim == "" && o.Status.OwnerPod == pod.Name && pod.Annotations[spec.KeyVolumes] != ""
}

func hasVolume(pods []group.Pod, o *v1alpha1.VolumeObject) bool {
	return slices.ContainsFunc(pods, func(pod group.Pod) bool {
		return slices.ContainsFunc(pod.Volumes, func(v group.Volume) bool { return string(v.ID) == o.ID() })
	})
}

// snapshotRest creates Snapshots of the volumes that a scheduled group of the whole namespace lacks. It is
// idempotent, and does nothing for other Snapshots. A failure must not affect the group, so it is only reported.
func (r *runner) snapshotRest(ctx context.Context, of *v1alpha1.Snapshot) {
	attempt, scheduled := schedule.ParseAttempt(seriesOf(of), of.Name)
	if !scheduled || seriesOf(of) == "" || schedule.PerWorkload(seriesOf(of)) || !wholeNamespace(of.Spec) {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 6*requestTimeout)
	defer cancel()
	state, p := r.State(), r.podsOf(of.Namespace)
	rest := slices.DeleteFunc(p.volumes, func(o *v1alpha1.VolumeObject) bool {
		return !volume.NeedsBackup(o) || memberOf(of, o.ID()) != nil || state.Classes[bucketClass(state, o)].Bucket.URL == ""
	})
	var failed error
	for _, w := range workloadsOf(state, rest, len(of.Status.Volumes) == 0) {
		o := w.snapshot(state, schedule.RestSeries(seriesOf(of)))
		o.Name, o.Spec.Full = attempt.Name(seriesOf(of), o.Spec.Claims[0]), of.Spec.Full
		users := state.Users(w[0])
		o.Spec.Hooks = v1alpha1.Hooks{Before: hooksFor(users, of.Spec.Hooks.Before), After: hooksFor(users, of.Spec.Hooks.After)}
		failed = errors.Join(failed, client.IgnoreAlreadyExists(r.Live.Create(ctx, o)))
	}
	if failed != nil {
		r.warn(ctx, of, "SnapshotWarning", fmt.Errorf("cannot request snapshots of the volumes that are not in this group: %w", failed))
	}
}

// hooksFor returns the hooks that can run in any of the pods.
func hooksFor(pods []*corev1.Pod, hooks []v1alpha1.Hook) []v1alpha1.Hook {
	return slices.DeleteFunc(slices.Clone(hooks), func(h v1alpha1.Hook) bool {
		return !slices.ContainsFunc(pods, func(pod *corev1.Pod) bool {
			return h.Container == "" || slices.ContainsFunc(pod.Spec.Containers, func(c corev1.Container) bool { return c.Name == h.Container })
		})
	})
}
