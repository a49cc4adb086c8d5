package rules

import (
	"encoding/json"
	"maps"
	"slices"
	"sync"

	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume/health"
)

// index holds the lookups without which a pass would be quadratic in the size of the cluster.
type index struct {
	nodes     []string                 // sorted
	pods      map[string]*corev1.Pod   // by UID
	guards    map[string][]*corev1.Pod // by node, without those that are terminating
	spares    []*corev1.Pod
	plugins   map[string]bool                     // the nodes with a ready node plugin
	blocked   map[string][]health.Blocked         // from the contacts, by node
	volumesOn map[string][]*v1alpha1.VolumeObject // the Ready volumes that have a replica on each node
	// volumesByName returns the volumes by namespace and name. Few passes need it.
	volumesByName func() map[string]*v1alpha1.VolumeObject
}

// BuildIndex makes queries of the State fast. Its nodes, pods and volumes must not be added, removed or
// replaced afterwards.
func (s *State) BuildIndex() { s.indexed = s.index() }

func (s *State) index() *index {
	if s.indexed != nil {
		return s.indexed
	}
	x := &index{nodes: slices.Sorted(maps.Keys(s.Nodes)), pods: make(map[string]*corev1.Pod, len(s.Pods)),
		guards: map[string][]*corev1.Pod{}, volumesOn: map[string][]*v1alpha1.VolumeObject{},
		plugins: make(map[string]bool, len(s.Nodes)), blocked: map[string][]health.Blocked{}}
	x.volumesByName = sync.OnceValue(func() map[string]*v1alpha1.VolumeObject {
		byName := make(map[string]*v1alpha1.VolumeObject, len(s.Volumes))
		for _, o := range s.Volumes {
			byName[o.Namespace+"/"+o.Name] = o
		}
		return byName
	})
	for _, m := range s.Contacts {
		var blocked []health.Blocked
		if c := health.ParseContact(m.Name, m.Data); c.Blocked != "" && json.Unmarshal([]byte(c.Blocked), &blocked) == nil {
			x.blocked[c.Node] = blocked
		}
	}
	for _, pod := range s.Pods {
		x.pods[string(pod.UID)] = pod
	}
	for _, pod := range s.OwnPods {
		if pod.Labels[labelSpare] != "" {
			x.spares = append(x.spares, pod)
		} else if pod.Labels[labelName] == Guard && pod.DeletionTimestamp == nil {
			x.guards[pod.Spec.NodeName] = append(x.guards[pod.Spec.NodeName], pod)
		} else if pod.Labels[labelName] == "remora-node" && Ready(pod) {
			x.plugins[pod.Spec.NodeName] = true
		}
	}
	for _, o := range s.Volumes {
		for _, m := range o.Status.Members {
			on := x.volumesOn[m.Node]
			if o.Status.Phase == v1alpha1.VolumeReady && !m.Lost && (len(on) == 0 || on[len(on)-1] != o) {
				x.volumesOn[m.Node] = append(on, o)
			}
		}
	}
	return x
}
