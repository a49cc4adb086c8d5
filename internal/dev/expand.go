package dev

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strconv"

	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/internal/authority"
	"github.com/remora-storage/remora/webhook"
	"github.com/remora-storage/remora/webhook/spec"
)

// podSpec describes a pod that dev mode runs.
type podSpec struct {
	title     string // the name, or <namespace>.<name> outside the default namespace
	namespace string
	name      string
	node      string
	template  corev1.PodTemplateSpec
	spec      spec.Spec
}

// object returns the name of the Volume object for one of the pod's volumes.
func (p *podSpec) object(volume string) string {
	v, _ := p.spec.Find(volume)
	return cmp.Or(v.SharedVolume, volume+"-"+p.name)
}

// podGroup holds the pods of one workload.
type podGroup struct {
	ordered bool // each pod starts only when the previous pod is ready
	pods    []*podSpec
}

// expand creates the pods of all workloads and assigns them to nodes. nodes is Config.Nodes.
func expand(workloads []webhook.Workload, nodes int, placed *podPlacement, log *slog.Logger) ([]podGroup, error) {
	var groups []podGroup
	var daemons []webhook.Workload
	count := 0
	for _, w := range workloads {
		names, ok := podNames(w, log)
		switch {
		case !ok:
		case w.Kind == "DaemonSet":
			daemons = append(daemons, w)
		default:
			groups = append(groups, newGroup(w, names))
			count += len(names)
		}
	}
	voters := 1
	for _, w := range workloads {
		for _, v := range w.Spec.Volumes {
			voters = max(voters, v.Voters())
		}
	}
	switch {
	case nodes == 0:
		nodes = max(count, voters)
	case nodes < voters && len(placed.Nodes) < voters:
		return nil, fmt.Errorf("--nodes %d: a volume with %d replicas needs %d nodes; use --nodes %d, omit the flag, "+
			"or give the volumes a VolumeClass with replicas: 1",
			nodes, voters, voters, voters)
	}
	placed.grow(nodes)
	for _, w := range daemons {
		g := newGroup(w, nil)
		for _, node := range placed.Nodes {
			p := newPodSpec(w, w.Name+"-"+node)
			p.node = node
			g.pods = append(g.pods, p)
		}
		groups = append(groups, g)
	}
	placed.assign(groups)
	return groups, unique(groups)
}

// podNames returns the names of a workload's pods, or false if dev mode does not run this kind of
// workload. It returns no names for a DaemonSet, whose pods are named after nodes.
func podNames(w webhook.Workload, log *slog.Logger) ([]string, bool) {
	key := fmt.Sprintf("%s %s/%s", w.Kind, w.Namespace, w.Name)
	switch w.Kind {
	case "CronJob":
		log.Warn("skipping CronJob, which remora dev does not support; run its job template as a Job", "workload", key)
		return nil, false
	case "DaemonSet":
		return nil, true
	case "Pod":
		return []string{w.Name}, true
	}
	if w.Replicas == 0 {
		log.Info("workload is scaled to zero; its volumes keep their data", "workload", key)
	}
	names := make([]string, w.Replicas) // StatefulSet, Deployment, Job
	for i := range names {
		names[i] = w.Name + "-" + strconv.Itoa(w.FirstOrdinal+i)
	}
	return names, true
}

func newGroup(w webhook.Workload, names []string) podGroup {
	g := podGroup{ordered: w.Kind == "StatefulSet"}
	for _, name := range names {
		g.pods = append(g.pods, newPodSpec(w, name))
	}
	return g
}

func newPodSpec(w webhook.Workload, name string) *podSpec {
	return &podSpec{
		title: title(w.Namespace, name), namespace: w.Namespace, name: name, template: w.Template, spec: w.Spec,
	}
}

// title returns the name by which dev mode prints and accepts a pod or volume.
func title(namespace, name string) string {
	if namespace == corev1.NamespaceDefault {
		return name
	}
	return namespace + "." + name
}

// unique rejects duplicate pod titles and Volume names, which can occur when manifests from several
// files are combined.
func unique(groups []podGroup) error {
	pods, volumes := map[string]bool{}, map[string]string{}
	for _, g := range groups {
		for _, p := range g.pods {
			if pods[p.title] {
				return fmt.Errorf("two pods are named %s; rename one of the workloads or put it in another namespace", p.title)
			}
			pods[p.title] = true
			for _, v := range p.spec.Volumes {
				key := p.namespace + "/" + p.object(v.Name)
				if other := volumes[key]; other != "" && v.SharedVolume == "" {
					return fmt.Errorf("pods %s and %s would both have the Volume %s; rename the volume of one", other, p.title, key)
				}
				volumes[key] = p.title
			}
		}
	}
	return nil
}

// podPlacement records which node each pod runs on. It is stored in DIR/placement.json. A pod stays
// on the node that has its data, even if --nodes changes.
type podPlacement struct {
	Nodes    []string          `json:"nodes"`
	Pods     map[string]string `json:"pods"`               // <namespace>/<pod> -> node
	Failed   []string          `json:"failed,omitempty"`   // failed nodes; their names are never reused
	Returned []string          `json:"returned,omitempty"` // failed nodes that came back with their disks
	Faults   []fault           `json:"faults,omitempty"`   // failures whose replicas are not replaced yet

	// homes maps <namespace>/<Volume> to the node of each single-replica volume. A new pod that
	// uses such a volume runs on that node.
	homes map[string]string
}

func loadPlacement(path string) (*podPlacement, error) {
	p := &podPlacement{Pods: map[string]string{}}
	b, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		return p, nil
	}
	if err == nil {
		err = json.Unmarshal(b, p)
	}
	if err != nil {
		return nil, fmt.Errorf("read placement file %s (it records which node holds each pod's data; without it, "+
			"pods may start on empty nodes): %w", path, err)
	}
	if p.Pods == nil {
		p.Pods = map[string]string{}
	}
	return p, nil
}

func (p *podPlacement) save(path string) error {
	b, err := json.MarshalIndent(p, "", "  ")
	if err != nil {
		return err
	}
	return writeFile(path, append(b, '\n'))
}

// grow adds nodes until there are n.
func (p *podPlacement) grow(n int) {
	for len(p.Nodes) < n {
		p.Nodes = append(p.Nodes, p.newName())
	}
}

// assign gives every pod its previous node. A new pod gets the node of its single-replica volume,
// or else the node with the fewest pods.
func (p *podPlacement) assign(groups []podGroup) {
	load := map[string]int{}
	for _, node := range p.Pods {
		load[node]++
	}
	for _, g := range groups {
		for _, pod := range g.pods {
			key := pod.namespace + "/" + pod.name
			if pod.node == "" {
				pod.node = p.Pods[key]
			}
			for _, v := range pod.spec.Volumes {
				pod.node = cmp.Or(pod.node, p.homes[pod.namespace+"/"+pod.object(v.Name)])
			}
			if pod.node == "" {
				pod.node = slices.MinFunc(p.Nodes, func(a, b string) int { return load[a] - load[b] })
			}
			if p.Pods[key] == "" {
				load[pod.node]++
			}
			p.Pods[key] = pod.node
		}
	}
}

// checkSizes rejects manifests that would shrink a volume or change its mode, which no sidecar
// restart could fix. It reports all such volumes at once.
func checkSizes(ctx context.Context, groups []podGroup, l layout) error {
	var errs []error
	for _, g := range groups {
		for _, p := range g.pods {
			for _, v := range p.spec.Volumes {
				errs = append(errs, checkSize(ctx, p, v, l), checkMode(ctx, p, v, l))
			}
		}
	}
	return errors.Join(errs...)
}

func checkSize(ctx context.Context, p *podSpec, v spec.Volume, l layout) error {
	files := authority.Files{Dir: l.volumes(p.namespace)}
	object, err := files.Get(ctx, p.object(v.Name))
	if err != nil {
		// The sidecar reports an unreadable Volume object.
		return nil
	}
	if err := v.CheckShrink(object.Name, object.Size, files.RequestedSize(object)); err != nil {
		return fmt.Errorf("pod %s: %w", p.title, err)
	}
	return nil
}
