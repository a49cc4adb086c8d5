package classes

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cmd/internal/admin"
	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/cluster/controller/settings"
	"github.com/remora-storage/remora/webhook/spec"
)

// ApplyConfig configures Apply.
type ApplyConfig struct {
	Class   string
	DryRun  bool
	Timeout time.Duration // for each step
}

// Apply brings the volumes of a class in line with it, in c.Namespace if that is set. It changes one object at a
// time, and stops when one does not become healthy.
func Apply(ctx context.Context, c *admin.Cluster, cfg ApplyConfig) error {
	s, err := c.State(ctx)
	if err != nil {
		return err
	}
	_, exists := s.Classes[cfg.Class]
	if _, builtIn := spec.BuiltIn()[cfg.Class]; !exists && !builtIn {
		return unknownClass(cfg.Class)
	}
	all, err := driftsOf(ctx, c, s, cfg.Class)
	if err != nil {
		return err
	}
	if len(all) == 0 {
		c.PrintLine("all volumes of class %s are in line with it", cfg.Class)
	}
	// The other differences of a Volume show only once it has the class.
	joining := slices.DeleteFunc(slices.Clone(all), func(d settings.Drift) bool { return !d.ChangesClass() })
	if len(joining) > 0 && !cfg.DryRun {
		if err := applySteps(ctx, c, s, joining, cfg); err != nil {
			return err
		} else if s, err = c.State(ctx); err != nil {
			return err
		} else if all, err = driftsOf(ctx, c, s, cfg.Class); err != nil {
			return err
		}
	}
	return applySteps(ctx, c, s, stepsOf(all), cfg)
}

func driftsOf(ctx context.Context, c *admin.Cluster, s *rules.State, class string) ([]settings.Drift, error) {
	all, err := c.Drifts(ctx, s)
	return slices.DeleteFunc(all, func(d settings.Drift) bool {
		return d.Class != class || c.Namespace != "" && d.Object.GetNamespace() != c.Namespace
	}), err
}

func applySteps(ctx context.Context, c *admin.Cluster, s *rules.State, steps []settings.Drift, cfg ApplyConfig) (err error) {
	var skipped []error
	for _, step := range steps {
		name := step.Object.GetNamespace() + "/" + step.Object.GetName()
		pod, isPod := step.Object.(*corev1.Pod)
		switch {
		case isPod && !replaceable(pod):
			skipped = append(skipped, fmt.Errorf("pod %s was skipped, because it would not be replaced; fix: recreate it yourself", name))
		case isPod:
			if c.PrintLine("restart pod %s, for %s", name, step.Setting); !cfg.DryRun {
				err = restart(ctx, c, s, pod, cfg.Timeout)
			}
		default:
			if c.PrintLine("change volume %s to %s", name, step.Setting); !cfg.DryRun {
				err = change(ctx, c, step, cfg.Timeout)
			}
		}
		if err != nil {
			return fmt.Errorf("stopped at %s: %w; run the command again to continue", name, err)
		}
	}
	return errors.Join(skipped...)
}

// stepsOf returns the changes of Volumes, and then one restart for each pod.
func stepsOf(all []settings.Drift) (steps []settings.Drift) {
	var restarts []settings.Drift
	position := map[types.UID]int{}
	for _, d := range all {
		if i, listed := position[d.Object.GetUID()]; d.Patch != "" {
			steps = append(steps, d)
		} else if !listed {
			position[d.Object.GetUID()], restarts = len(restarts), append(restarts, d)
		} else if !strings.Contains(restarts[i].Setting, d.Setting) {
			restarts[i].Setting += ", " + d.Setting
		}
	}
	return append(steps, restarts...)
}

// replaceable reports whether a pod's controller starts another without losing work.
func replaceable(pod *corev1.Pod) bool {
	owner := metav1.GetControllerOf(pod)
	return owner != nil && slices.Contains([]string{"StatefulSet", "ReplicaSet", "DaemonSet", "ReplicationController"}, owner.Kind)
}

// await polls until blocker returns "", and otherwise fails with its last text.
func await(ctx context.Context, limit time.Duration, blocker func() (string, error)) error {
	var why string
	done, err := admin.Await(ctx, limit, func() (_ bool, err error) {
		why, err = blocker()
		return why == "", err
	})
	if err == nil && !done {
		return fmt.Errorf("%s after %v; to see why: kubectl remora doctor", why, limit)
	}
	return err
}

// unsettled names a volume that lacks a replica, or is still rebuilding one.
func unsettled(ctx context.Context, c *admin.Cluster, volumes ...client.Object) (string, error) {
	for _, known := range volumes {
		var o v1alpha1.VolumeObject
		if err := c.Objects.Get(ctx, client.ObjectKeyFromObject(known), &o); err != nil {
			return "", client.IgnoreNotFound(err)
		} else if o.State() != v1alpha1.StateReady || o.Spec.Replicas > new(o.Volume()).DesiredReplicas() ||
			len(o.Status.Members) < o.Spec.Replicas ||
			slices.ContainsFunc(o.Status.Members, func(m v1alpha1.Member) bool { return m.Role == v1alpha1.RoleLearner }) {
			return fmt.Sprintf("volume %s is %s with %s replicas", o.Name, o.State(), o.Status.Copies), nil
		}
	}
	return "", nil
}

func change(ctx context.Context, c *admin.Cluster, d settings.Drift, limit time.Duration) error {
	if err := c.Objects.Patch(ctx, d.Object, client.RawPatch(types.MergePatchType, []byte(d.Patch))); err != nil {
		return err
	}
	return await(ctx, limit, func() (string, error) { return unsettled(ctx, c, d.Object) })
}

// restart evicts a pod once its volumes are healthy, and waits until its workload has as many ready pods again.
func restart(ctx context.Context, c *admin.Cluster, s *rules.State, pod *corev1.Pod, limit time.Duration) error {
	var volumes []client.Object
	for _, o := range s.Volumes {
		if slices.Contains(s.Users(o), pod) {
			volumes = append(volumes, o)
		}
	}
	before, err := readySiblings(ctx, c, pod)
	if err != nil {
		return err
	}
	eviction := &policyv1.Eviction{DeleteOptions: metav1.NewPreconditionDeleteOptions(string(pod.UID))}
	if err := await(ctx, limit, func() (string, error) {
		if why, err := unsettled(ctx, c, volumes...); why != "" || err != nil {
			return why, err
		}
		err := c.Objects.SubResource("eviction").Create(ctx, pod, eviction.DeepCopy())
		if apierrors.IsTooManyRequests(err) {
			backoff.Sleep(ctx, time.Second)
			return "a PodDisruptionBudget still forbids the restart", nil
		} else if apierrors.IsConflict(err) || apierrors.IsNotFound(err) { // it has been replaced meanwhile
			before, err = before-1, nil
		}
		return "", err
	}); err != nil {
		return err
	}
	return await(ctx, limit, func() (string, error) {
		if now, err := readySiblings(ctx, c, pod); err != nil || now <= before {
			return "its replacement is not ready", err
		}
		return unsettled(ctx, c, volumes...)
	})
}

// readySiblings counts the other ready pods of a pod's controller.
func readySiblings(ctx context.Context, c *admin.Cluster, pod *corev1.Pod) (n int, _ error) {
	var pods corev1.PodList
	err := c.Objects.List(ctx, &pods, client.InNamespace(pod.Namespace))
	for i := range pods.Items {
		other := &pods.Items[i]
		if owner := metav1.GetControllerOf(other); owner != nil && owner.UID == metav1.GetControllerOf(pod).UID &&
			other.UID != pod.UID && other.DeletionTimestamp == nil && rules.Ready(other) {
			n++
		}
	}
	return n, err
}
