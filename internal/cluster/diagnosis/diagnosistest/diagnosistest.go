// Package diagnosistest builds the states of small clusters for tests.
package diagnosistest

import (
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/volume/health"
	"github.com/remora-storage/remora/volume/volumetest"
)

// Healthy returns a cluster with db-0 on n1 and its replicas on n1 to n3.
func Healthy() *rules.State {
	o := volumetest.Ready("db-0", "n1", "n2", "n3")
	o.Status.Copies = "3/3"
	s := &rules.State{Now: time.Now(), Volumes: []*v1alpha1.VolumeObject{o}, Nodes: map[string]rules.Node{},
		Pods: []*corev1.Pod{{Namespace: "shop", Name: "db-0", UID: "db-0"}}}
	for _, node := range o.Status.Nodes {
		Reports(status.InSync)(s, node)
	}
	return s
}

// Fault changes the state of a node.
type Fault func(s *rules.State, node string)

// Reports makes a node report a state for its replica of the first volume.
func Reports(state string) Fault {
	return func(s *rules.State, node string) {
		r := health.Replica{State: state}
		if state == status.InSync {
			r.Leader = "1"
		}
		key := health.ReplicaKey(s.Volumes[0].ID(), volumetest.Replica(node))
		s.Nodes[node] = rules.Node{Object: &corev1.Node{},
			Report: &health.Node{Keeper: true, Replicas: map[string]health.Replica{key: r}}}
	}
}

// Deleted removes a node.
func Deleted(s *rules.State, node string) { delete(s.Nodes, node) }

// Silent stops a node's reports.
func Silent(s *rules.State, node string) { s.Nodes[node] = rules.Node{Object: &corev1.Node{}} }

// Down makes a node unreachable.
func Down(s *rules.State, node string) {
	Silent(s, node)
	s.Nodes[node].Object.Spec.Taints = []corev1.Taint{{Key: corev1.TaintNodeUnreachable}}
}
