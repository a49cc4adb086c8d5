// Package group takes a snapshot group: snapshots of several volumes at one point in time. It is
// used by `remora dev` and by the controller.
//
//  1. The before hooks run, each in all pods concurrently. If one fails, step 4 follows.
//  2. Every volume blocks new writes, which is called a hold. Holds time out, so no application
//     depends on this process staying alive.
//  3. Once all volumes hold, each freezes its state and resumes writes. A volume whose hold has
//     expired refuses to freeze.
//  4. The after hooks run, whatever the outcome.
//  5. The sidecars upload the snapshots. Once all snapshots and keys are in the bucket, the
//     inventory lists the group.
//
// A write that is not in the group was acknowledged after all volumes began to hold, so no write
// that depends on it is in the group either. This guarantee does not rely on clocks.
package group

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/panics"
	"github.com/remora-storage/remora/internal/snapshotapi"
	"github.com/remora-storage/remora/tiering/inventory"
)

// Pod describes a pod that has Remora volumes.
type Pod struct {
	Name       string
	Labels     map[string]string
	Containers []string
	Volumes    []Volume
}

// idle reports whether a pod only stands for volumes that nothing uses. No hook runs in such a pod.
func (p Pod) idle() bool {
	return len(p.Volumes) > 0 && !slices.ContainsFunc(p.Volumes, func(v Volume) bool { return !v.Idle })
}

// Volume describes one volume of a Pod.
type Volume struct {
	inventory.Volume
	InPod       string // name of the volume in the pod's spec
	RecoveryKey string
	// Shared means that other pods may list the volume too, and that a keeper takes its snapshots.
	Shared bool `json:",omitempty"`
	// Idle means that no pod uses the volume, so it needs no hold. The caller must confirm that after Take.
	Idle bool `json:",omitempty"`
}

// Runtime provides access to pods. Its methods are called concurrently and must return when their
// context is canceled.
type Runtime interface {
	// Call sends a request to a pod's sidecar. It fails only if the sidecar does not respond.
	Call(ctx context.Context, pod string, r snapshotapi.Request) (snapshotapi.Reply, error)
	// Exec runs a command in a container, and fails unless the command exits with status 0.
	Exec(ctx context.Context, pod, container string, command []string, output io.Writer) error
	// Undisturbed fails if a container of the pod has restarted and therefore lost the effect of a
	// hook.
	Undisturbed(ctx context.Context, pod string) error
}

// Snapshot is a snapshot group in progress.
type Snapshot struct {
	inventory.Group // the caller sets Name and Schedule

	Pods      []Pod // the result of Select
	Hooks     v1alpha1.Hooks
	Full      bool // upload all data instead of the changes
	Runtime   Runtime
	Inventory *inventory.Client
	// Warn receives errors that do not fail the snapshot, such as a failed after hook or a bucket
	// outage.
	Warn func(error)

	Held time.Duration // upper bound on how long writes were blocked
}

// Select returns the pods that a spec selects, each with only its selected volumes.
func Select(s v1alpha1.SnapshotSpec, pods []Pod) (chosen []Pod, _ error) {
	selector, err := metav1.LabelSelectorAsSelector(cmp.Or(s.Selector, &metav1.LabelSelector{}))
	if err != nil {
		return nil, err
	}
	var known, containers []string
	taken := map[string]bool{}
	for _, p := range pods {
		if !selector.Matches(labels.Set(p.Labels)) {
			continue
		}
		p.Volumes = slices.DeleteFunc(slices.Clone(p.Volumes), func(v Volume) bool {
			known = append(known, v.Name, v.InPod)
			return len(s.Volumes) > 0 && !slices.Contains(s.Volumes, v.Name) && !slices.Contains(s.Volumes, v.InPod)
		})
		if len(p.Volumes) > 0 {
			// A volume that is shared across nodes is part of its first pod, but all of them run the hooks.
			p.Volumes = slices.DeleteFunc(p.Volumes, func(v Volume) bool { return taken[v.Name] && v.Shared })
			for _, v := range p.Volumes {
				taken[v.Name] = true
			}
			chosen, containers = append(chosen, p), append(containers, p.Containers...)
		}
	}
	if len(known) == 0 {
		return nil, fmt.Errorf("no pod with volumes in the namespace matches the selector %q", selector)
	}
	for _, name := range s.Volumes {
		if !slices.Contains(known, name) {
			return nil, fmt.Errorf("no selected pod has a volume %s; available volumes: %s", name, list(known))
		}
	}
	for _, h := range slices.Concat(s.Hooks.Before, s.Hooks.After) {
		if h.Container != "" && !slices.Contains(containers, h.Container) {
			return nil, fmt.Errorf("no selected pod has the hook's container %s; available containers: %s",
				h.Container, list(containers))
		}
	}
	return chosen, nil
}

func list(names []string) string {
	return strings.Join(slices.Compact(slices.Sorted(slices.Values(names))), ", ")
}

// part is one volume of the group. index is its position in Members.
type part struct {
	Volume
	pod   string
	index int
}

func (s *Snapshot) parts() (all []part) {
	for _, p := range s.Pods {
		for _, v := range p.Volumes {
			all = append(all, part{v, p.Name, len(all)})
		}
	}
	return all
}

// each runs do for all volumes concurrently, waits for all of them, and returns the first error.
func (s *Snapshot) each(do func(part) error) error {
	var all panics.Group
	for _, p := range s.parts() {
		all.Go(func() error {
			if err := do(p); err != nil {
				return fmt.Errorf("volume %s: %w", p.Name, err)
			}
			return nil
		})
	}
	return all.Wait()
}

// request sends a request about a volume to its sidecar.
func (s *Snapshot) request(ctx context.Context, p part, r snapshotapi.Request) (snapshotapi.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, 3*holdLimit)
	defer cancel()
	r.Volume = p.Name
	reply, err := s.Runtime.Call(ctx, p.pod, r)
	if err != nil {
		return snapshotapi.Result{}, fmt.Errorf("the sidecar of pod %s is not responding: %w", p.pod, err)
	}
	return reply.Result()
}
