package dev

import (
	"cmp"
	"context"
	"encoding/json"
	"iter"
	"math"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/authority"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/volume/health"
	"github.com/remora-storage/remora/webhook/spec"
)

// Dev mode has no placement or failover policy of its own. It describes its nodes, pods and volumes
// as a cluster, and lets the controller's rules decide with their default settings. The rules have
// no clock, so dev mode advances their time instead of waiting for their timeouts.

// clusterView is a rules.State that is built for a decision about some of the volumes.
type clusterView struct {
	rules.State
	subjects []*v1alpha1.VolumeObject
}

// newClusterView describes live nodes, and the health of the subjects' replicas on them. A node
// that is not listed counts as deleted.
func newClusterView(nodes []string, hosted map[string]status.Hosted, subjects ...v1alpha1.Volume) *clusterView {
	c := &clusterView{Now: time.Now(), Nodes: map[string]rules.Node{},
		Bound: map[string]*v1alpha1.VolumeObject{}}
	for _, name := range nodes {
		c.Nodes[name] = rules.Node{Object: &corev1.Node{}, Report: &health.Node{Keeper: true, Free: math.MaxInt64,
			Replicas: map[string]health.Replica{}, Silent: map[string]time.Duration{}}}
	}
	for _, v := range subjects {
		c.subjects = append(c.subjects, c.addVolume(v))
		for _, m := range v.Members {
			if report := c.Nodes[m.Node].Report; report != nil {
				report.Replicas[health.ReplicaKey(v.UID, m.Replica)] = health.Replica{Hosted: hosted[m.Replica]}
			}
		}
	}
	return c
}

func (c *clusterView) addVolume(v v1alpha1.Volume) *v1alpha1.VolumeObject {
	o := &v1alpha1.VolumeObject{Namespace: v.Namespace, Name: v.Name, UID: types.UID(v.UID),
		Labels: map[string]string{v1alpha1.LabelSlot: cmp.Or(v.OwnerPod, v.Name)}}
	o.Set(v.Clone())
	o.Spec.Replicas, o.Spec.Witness = v.DesiredReplicas(), v.Witness != ""
	if c.Volumes = append(c.Volumes, o); v.Shared {
		o.Spec.Claim, c.Bound[v.Namespace+"/"+v.Name] = v.Name, o
	}
	return o
}

// view describes the current nodes. The volumes other than the subjects only count as load.
func (s *supervisor) view(ctx context.Context, hosted map[string]status.Hosted, subjects ...v1alpha1.Volume) *clusterView {
	c := newClusterView(s.nodes(), hosted, subjects...)
	for _, v := range s.objects(ctx) {
		if !slices.ContainsFunc(subjects, func(subject v1alpha1.Volume) bool { return subject.UID == v.UID }) {
			c.addVolume(v)
		}
	}
	for _, node := range s.awaitedNodes() {
		c.Nodes[node] = rules.Node{Object: &corev1.Node{}}
	}
	return c
}

// addPod describes a running pod. Dev mode recreates every pod, as a StatefulSet does.
func (c *clusterView) addPod(p *podSpec) *corev1.Pod {
	pod := &corev1.Pod{Spec: corev1.PodSpec{NodeName: p.node}, Namespace: p.namespace, Name: p.name,
		OwnerReferences: []metav1.OwnerReference{{Kind: "StatefulSet", Controller: new(true)}}}
	var names []string
	for _, v := range p.spec.Volumes {
		if v.SharedVolume == "" {
			names = append(names, v.Name)
		} else {
			pod.Spec.Volumes = append(pod.Spec.Volumes, corev1.Volume{Name: v.Name,
				PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: v.SharedVolume}})
			pod.Spec.Containers = append(pod.Spec.Containers, corev1.Container{VolumeMounts: []corev1.VolumeMount{{Name: v.Name}}})
		}
		for _, o := range c.subjects {
			if o.Namespace != p.namespace || o.Name != p.object(v.Name) {
				continue
			}
			o.Labels[spec.Domain+"/volume"], pod.UID = v.Name, cmp.Or(types.UID(o.Status.OwnerUID), pod.UID)
			if i := slices.IndexFunc(o.Status.Clients, func(c v1alpha1.Client) bool { return c.Pod == p.name }); i >= 0 {
				pod.UID = types.UID(o.Status.Clients[i].UID)
			}
		}
	}
	injected, _ := json.Marshal(map[string][]string{"volumes": names}) // strings always encode
	pod.Annotations = map[string]string{spec.KeyStatus: string(injected)}
	c.Pods = append(c.Pods, pod)
	return pod
}

// The simulated time advances in steps of policyStep. After policyHorizon, the rules have acted on a
// deleted node, but still wait for a replica that is merely unavailable.
const (
	policyStep    = 30 * time.Second
	policyHorizon = time.Minute
)

// actions runs the rules until the horizon, and yields their actions. Updates of the subjects are
// applied to the view.
func (c *clusterView) actions(horizon time.Duration) iter.Seq[rules.Action] {
	return func(yield func(rules.Action) bool) {
		decider := rules.New(rules.Defaults())
		for end := c.Now.Add(horizon); !c.Now.After(end); c.Now = c.Now.Add(policyStep) {
			for name, n := range c.Nodes {
				if n.Report != nil {
					n.Renewed = c.Now
					c.Nodes[name] = n
				}
			}
			for _, a := range decider.Decide(&c.State) {
				for _, o := range c.subjects {
					if next, ok := a.Object.(*v1alpha1.VolumeObject); ok && a.Verb == rules.Update && next.UID == o.UID {
						*o = *next
					}
				}
				if !yield(a) {
					return
				}
			}
		}
	}
}

// change applies the first change that the rules make to the view's only subject, v. It returns
// authority.ErrUnchanged if they make none.
func (c *clusterView) change(v *v1alpha1.Volume, horizon time.Duration) (rules.Event, error) {
	for a := range c.actions(horizon) {
		if next := c.subjects[0].Volume(); next.Generation != v.Generation {
			next.Generation = v.Generation // the store increments it
			*v = next
			return a.Event, nil
		}
	}
	return rules.Event{}, authority.ErrUnchanged
}

// failover returns what the rules decide about a pod whose node has been deleted and is silent.
func (c *clusterView) failover(p *podSpec) rules.Action {
	delete(c.Nodes, p.node)
	for _, n := range c.Nodes {
		if n.Report != nil {
			n.Report.Silent[p.node] = policyHorizon
		}
	}
	pod := c.addPod(p)
	for a := range c.actions(policyHorizon) {
		if a.Object == rules.Object(pod) {
			return a
		}
	}
	return rules.Action{Reason: "FailoverSuspended", Message: "more than a third of the nodes appear lost"}
}
