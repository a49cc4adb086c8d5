// Package group takes snapshots of several volumes at one moment, for `remora dev` and for the controller.
//
//  1. The hooks before run, each in all pods at once. If one fails, step 4 follows.
//  2. Every volume holds new writes back. A hold ends by itself, so nobody depends on this process.
//  3. When all hold, each fixes its state and goes on. One whose hold has ended refuses.
//  4. The hooks after run, whatever has happened.
//  5. The sidecars upload. When all snapshots and keys are in the bucket, the inventory lists the group.
//
// A write that is not in the group was answered after all volumes held, so nothing that follows from it is in
// the group either. No clocks are compared for that.
package group

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/tiering/inventory"
)

// Pod is one with volumes.
type Pod struct {
	Name       string
	Labels     map[string]string
	Containers []string
	Volumes    []Volume
}

// Volume is one of a Pod.
type Volume struct {
	inventory.Volume
	InPod       string // the pod's name for it
	RecoveryKey string
}

// Runtime reaches pods. Its methods are called at once, and return when their context ends.
type Runtime interface {
	// Ask makes a request of a pod's sidecar, and returns the status code and the body of the answer.
	Ask(ctx context.Context, pod, method, path string) (int, []byte, error)
	// Exec runs a command in a container, and fails unless it ends with status 0.
	Exec(ctx context.Context, pod, container string, command []string, output io.Writer) error
	// Undisturbed fails if a container of the pod was started anew, and has forgotten what a hook did.
	Undisturbed(ctx context.Context, pod string) error
}

// Snapshot is a group on its way.
type Snapshot struct {
	inventory.Group // the caller gives Name and Schedule

	Pods      []Pod // as Select returns them
	Hooks     v1alpha1.Hooks
	Runtime   Runtime
	Inventory *inventory.Client
	// Warn is told what does not end the snapshot: a hook after it that fails, a bucket that is away.
	Warn func(error)

	Held time.Duration // for how long writes have waited at most
}

// Select returns the pods that a spec means, each with the volumes that it means.
func Select(s v1alpha1.SnapshotSpec, pods []Pod) (chosen []Pod, _ error) {
	selector, err := metav1.LabelSelectorAsSelector(cmp.Or(s.Selector, &metav1.LabelSelector{}))
	if err != nil {
		return nil, err
	}
	var known, containers []string
	for _, p := range pods {
		if !selector.Matches(labels.Set(p.Labels)) {
			continue
		}
		p.Volumes = slices.DeleteFunc(slices.Clone(p.Volumes), func(v Volume) bool {
			known = append(known, v.Name, v.InPod)
			return len(s.Volumes) > 0 && !slices.Contains(s.Volumes, v.Name) && !slices.Contains(s.Volumes, v.InPod)
		})
		if len(p.Volumes) > 0 {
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

// part is a volume's share of the work. Parts and Members have the same order.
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

// each does something for all volumes at once, waits for all, and returns the first error.
func (s *Snapshot) each(do func(part) error) error {
	var all errgroup.Group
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

// answer has the fields of all that a sidecar says.
type response struct {
	Hold, Phase, Error string
	Time               time.Time
	unknown            bool // the sidecar is there, and has nothing of that name
}

// ask makes a request about a volume. query are names and values in turn.
func (s *Snapshot) request(ctx context.Context, p part, method, path string, query ...string) (a response, _ error) {
	ctx, cancel := context.WithTimeout(ctx, 3*holdLimit)
	defer cancel()
	values := url.Values{"volume": {p.Name}}
	for pair := range slices.Chunk(query, 2) {
		values.Set(pair[0], pair[1])
	}
	code, body, err := s.Runtime.Ask(ctx, p.pod, method, path+"?"+values.Encode())
	if err != nil {
		return a, fmt.Errorf("the sidecar of pod %s is not responding: %w", p.pod, err)
	}
	if err = json.Unmarshal(body, &a); code != http.StatusOK {
		err = errors.New(cmp.Or(a.Error, http.StatusText(code)))
	}
	a.unknown = code == http.StatusNotFound
	return a, err
}
