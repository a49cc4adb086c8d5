package replicas

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apimeta "k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/util/retry"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cmd/internal/admin"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/cluster/diagnosis"
	"github.com/remora-storage/remora/volume"
)

func knownNode(s *rules.State, node string) error {
	if s.Nodes[node].Object == nil {
		return fmt.Errorf("no node %q; there are: %s", node, strings.Join(slices.Sorted(maps.Keys(s.Nodes)), ", "))
	}
	return nil
}

// DrainCheck reports whether a node can be drained without any volume losing quorum. It returns an
// error if not.
func DrainCheck(ctx context.Context, c *admin.Cluster, node string) error {
	s, err := c.State(ctx)
	if err != nil {
		return err
	}
	if err := knownNode(s, node); err != nil {
		return err
	}
	warnSingleReplicas(c, s, node)
	if s.Nodes[node].Removing() {
		return removalCheck(c, s, node)
	}
	blocking := s.Blocking(node)
	for _, o := range blocking {
		var others []string
		for _, r := range admin.StatusOf(o, s).Replicas {
			if s.Drained(r.Node) {
				r.State = "drained (kubectl uncordon " + r.Node + ", or kubectl remora evacuate " + r.Node + ")"
			} else if r.Full {
				r.State += " with a full disk"
			} else if report := s.Nodes[r.Node].Report; report != nil && report.Disk != "" {
				r.State += " on a disk that is " + report.Disk.Describe()
			}
			if r.Node != node {
				others = append(others, r.Node+" is "+r.State)
			}
		}
		c.PrintLine("%s/%s would lose quorum: %s", o.Namespace, o.Name, strings.Join(others, "; "))
	}
	if len(blocking) > 0 {
		return fmt.Errorf("a drain of %s is blocked until these volumes can keep quorum without it", node)
	}
	if err := drainable(s, node); err != nil {
		return err
	}
	c.PrintLine("%s can be drained: every volume with multiple replicas keeps a quorum in sync", node)
	c.PrintLine("the PodDisruptionBudgets of applications were not checked")
	return nil
}

// removalCheck lists the replicas that an autoscaler's removal of a node waits for.
func removalCheck(c *admin.Cluster, s *rules.State, node string) (err error) {
	for _, o := range s.Volumes {
		if volume.HasMember(new(o.Volume()), node) {
			state := cmp.Or(apimeta.FindStatusCondition(o.Status.Conditions, v1alpha1.ConditionCopies), &metav1.Condition{})
			c.PrintLine("%s/%s: %s", o.Namespace, o.Name, cmp.Or(state.Message, "has a replica on this node"))
			err = fmt.Errorf("the removal of %s waits until these replicas have moved; add a node if none can take them", node)
		}
	}
	if err == nil {
		c.PrintLine("%s has no replicas left", node)
	}
	return err
}

// drainable returns an error if something other than a volume would block a drain of the node.
func drainable(s *rules.State, node string) error {
	takesPods := func(n rules.Node) bool {
		return n.Object != nil && n.Object.Name != node && !n.Object.Spec.Unschedulable
	}
	if !slices.ContainsFunc(slices.Collect(maps.Values(s.Nodes)), takesPods) {
		return fmt.Errorf("no other node can run the pods of %s, including Remora's own; uncordon or add a node", node)
	}
	if !slices.ContainsFunc(s.OwnPods, diagnosis.ReadyController) {
		return fmt.Errorf("a drain of %s waits for a controller, and none is ready: see kubectl remora doctor", node)
	}
	return nil
}

func warnSingleReplicas(c *admin.Cluster, s *rules.State, node string) {
	for _, o := range s.Volumes {
		if v := o.Volume(); v.Voters() == 1 && volume.Bound(&v) == node {
			c.PrintLine("%s/%s has its only replica on this node and is unavailable while the node is down; to add replicas: %s",
				o.Namespace, o.Name, diagnosis.GrowCommand(o))
		}
	}
}

// Evacuate taints a node so that the controller moves its replicas elsewhere, and waits up to wait
// for that to finish. If cancel is set, it removes the taint instead.
func Evacuate(ctx context.Context, c *admin.Cluster, node string, cancel bool, wait time.Duration) error {
	s, err := c.State(ctx)
	if err != nil {
		return err
	}
	if err := knownNode(s, node); err != nil {
		return err
	}
	if err := taint(ctx, c, node, !cancel); err != nil {
		return err
	}
	if cancel {
		c.PrintLine("%s accepts pods and replicas again", node)
		return nil
	}
	c.PrintLine("%s has the taint %s: it gets no new pods, and its replicas move to other nodes. The replica on a "+
		"pod's own node moves only with the pod: kubectl drain %[1]s --ignore-daemonsets --delete-emptydir-data",
		node, v1alpha1.TaintEvacuate)
	warnSingleReplicas(c, s, node)
	var left v1alpha1.VolumeObjectList
	empty, err := admin.Await(ctx, wait, func() (bool, error) {
		err := c.Objects.List(ctx, &left, client.HasLabels{volume.NodeLabel(node)})
		left.Items = slices.DeleteFunc(left.Items, func(o v1alpha1.VolumeObject) bool {
			return !volume.HasMember(new(o.Volume()), node)
		})
		return err == nil && len(left.Items) == 0, err
	})
	if empty {
		c.PrintLine("no volume needs %s any more", node)
	} else if err == nil && wait > 0 {
		err = fmt.Errorf("replicas still on %s after %v: %d; kubectl remora status -A shows the reason once a "+
			"replica has been waiting for 15 s",
			node, wait, len(left.Items))
	}
	return err
}

func taint(ctx context.Context, c *admin.Cluster, node string, evacuate bool) error {
	return retry.RetryOnConflict(retry.DefaultRetry, func() error {
		var n corev1.Node
		if err := c.Objects.Get(ctx, client.ObjectKey{Name: node}, &n); err != nil {
			return err
		}
		patch := client.MergeFromWithOptions(n.DeepCopy(), client.MergeFromWithOptimisticLock{})
		n.Spec.Taints = slices.DeleteFunc(n.Spec.Taints, func(t corev1.Taint) bool { return t.Key == v1alpha1.TaintEvacuate })
		if evacuate {
			n.Spec.Taints = append(n.Spec.Taints, corev1.Taint{Key: v1alpha1.TaintEvacuate, Effect: corev1.TaintEffectNoSchedule})
		}
		return c.Objects.Patch(ctx, &n, patch)
	})
}
