package settings

import (
	"cmp"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume/pvc"
	"github.com/remora-storage/remora/webhook/spec"
)

// candidate is a volume that a schedule may select.
type candidate struct {
	names  []string   // the names by which spec.volumes selects the volume
	labels labels.Set // of the volume's pod
	class  string
}

// schedules warns of schedules whose volumes have no bucket. Such a schedule would otherwise fail
// only when it is first due, which may be weeks later.
func (c *check) schedules() {
	if len(c.Schedules) == 0 {
		return
	}
	candidates := c.candidates()
	for _, o := range c.Schedules {
		if o.Spec.Suspend {
			continue
		}
		for _, name := range c.selectedClasses(o, candidates[o.Namespace]) {
			if class, known := c.VolumeClasses[name]; known && class.Bucket.URL == "" {
				c.notApplied(o, "the schedule", "it selects volumes of VolumeClass "+name+", which has no bucket",
					"add spec.bucket to the class and restart the workload, or name the other volumes in spec.volumes")
			}
		}
	}
}

// candidates returns the volumes of all pods, by namespace.
func (c *check) candidates() map[string][]candidate {
	all := map[string][]candidate{}
	for _, o := range c.Volumes {
		for _, pod := range c.Users(o) {
			all[o.Namespace] = append(all[o.Namespace], candidateOf(o, pod))
		}
	}
	return all
}

func candidateOf(o *v1alpha1.VolumeObject, pod *corev1.Pod) candidate {
	inPod := o.Labels[spec.Domain+"/volume"]
	v := candidate{names: []string{cmp.Or(o.Spec.Claim, o.Name), inPod}, labels: pod.Labels, class: o.Spec.Class}
	for _, use := range pvc.Uses(pod) {
		if use.Claim == o.Spec.Claim {
			v.names = append(v.names, use.Volume)
		}
	}
	// The bucket of an annotated volume comes from the class that the pod names.
	for _, injected := range spec.InjectedVolumes(pod) {
		if injected.Name == inPod {
			v.class = injected.Class
		}
	}
	return v
}

// selectedClasses returns the sorted classes of the volumes that a schedule selects.
func (c *check) selectedClasses(o *v1alpha1.SnapshotSchedule, candidates []candidate) []string {
	classes := map[string]bool{}
	if claims := o.Spec.AllClaims(); len(claims) > 0 {
		for _, name := range claims {
			if volume := c.VolumeNamed(o.Namespace, name); volume != nil {
				classes[volume.Spec.Class] = true
			}
		}
		return slices.Sorted(maps.Keys(classes))
	}
	selector, err := metav1.LabelSelectorAsSelector(cmp.Or(o.Spec.Selector, &metav1.LabelSelector{}))
	if err != nil { // the schedule's status reports it
		return nil
	}
	listed := func(name string) bool { return slices.Contains(o.Spec.Volumes, name) }
	for _, v := range candidates {
		if selector.Matches(v.labels) && (len(o.Spec.Volumes) == 0 || slices.ContainsFunc(v.names, listed)) {
			classes[v.class] = true
		}
	}
	return slices.Sorted(maps.Keys(classes))
}
