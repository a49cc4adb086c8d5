//go:build kube

package kube

import (
	"fmt"
	"slices"
	"sync"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// excuses records which pods may get I/O errors. According to docs/operate/replication.md, those
// are only the pods of a node that fails. All others may see a pause, even if their volume loses
// its quorum.
type excuses struct {
	mu    sync.Mutex
	nodes []string    // nodes that have failed in this round
	pods  []types.UID // pods of those nodes, and pods that an earlier round has failed over
}

func (e *excuses) cover(p *corev1.Pod) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.Contains(e.nodes, p.Spec.NodeName) || slices.Contains(e.pods, p.UID)
}

// excuse allows I/O errors in the pods of nodes that are about to fail.
func (c *chaos) excuse(nodes ...string) {
	var pods corev1.PodList
	if err := c.k.objects.List(c.t.Context(), &pods, client.InNamespace(c.name)); err != nil {
		c.violate(fmt.Errorf("list the pods of %v: %w", nodes, err))
	}
	e := &c.excuses
	e.mu.Lock()
	defer e.mu.Unlock()
	e.nodes = append(e.nodes, nodes...)
	for _, p := range pods.Items {
		if slices.Contains(nodes, p.Spec.NodeName) {
			e.pods = append(e.pods, p.UID)
		}
	}
}

// endExcuses ends the excuses of a round. A pod that was failed over keeps its excuse, because it may
// be fenced only later.
func (c *chaos) endExcuses() {
	var pods corev1.PodList
	c.retry("the list of pods", func() error { return c.k.objects.List(c.t.Context(), &pods, client.InNamespace(c.name)) })
	e := &c.excuses
	e.mu.Lock()
	defer e.mu.Unlock()
	e.nodes = nil
	e.pods = slices.DeleteFunc(e.pods, func(uid types.UID) bool {
		return slices.ContainsFunc(pods.Items, func(p corev1.Pod) bool { return p.UID == uid && p.DeletionTimestamp == nil })
	})
}
