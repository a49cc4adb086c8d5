package settings

import (
	"fmt"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
)

// Drift is a difference between a volume and a class that kubectl remora class apply can remove.
type Drift struct {
	Class   string
	Setting string
	// Object is a pod that must be replaced, or a Volume that needs Patch, which is a JSON merge patch.
	Object rules.Object
	Patch  string
}

// ChangesClass reports whether Patch assigns the Volume to Class.
func (d Drift) ChangesClass() bool { return d.Patch == classPatch(d.Class) }

func classPatch(class string) string { return fmt.Sprintf(`{"spec":{"class":%q}}`, class) }

// Drifts returns the current differences.
func Drifts(s *State) []Drift { return examine(s).drifts }

// drifted records the last event as a Drift.
func (c *check) drifted(class, setting, patch string) {
	c.driftOf[len(c.actions)-1] = class
	c.drifts = append(c.drifts, Drift{Class: class, Setting: setting, Object: c.actions[len(c.actions)-1].Object, Patch: patch})
}

// maxDriftEvents is how many objects of one class get their own event.
const maxDriftEvents = 5

// events returns the actions, with one event on a class in place of many about its drift.
func (c *check) events() (all []rules.Action) {
	objects := map[string][]rules.Object{}
	for _, d := range c.drifts {
		if known := objects[d.Class]; len(known) <= maxDriftEvents && !slices.Contains(known, d.Object) {
			objects[d.Class] = append(known, d.Object)
		}
	}
	told := map[string]bool{}
	for i, a := range c.actions {
		if class := c.driftOf[i]; len(objects[class]) > maxDriftEvents {
			if told[class] {
				continue
			}
			told[class] = true
			a.Object = &metav1.PartialObjectMetadata{Name: class,
				APIVersion: v1alpha1.APIVersion, Kind: v1alpha1.KindVolumeClass}
			a.Message = fmt.Sprintf("a change of VolumeClass %s is not in effect on its existing volumes; fix: kubectl remora class "+
				"apply %[1]s, or add --dry-run to list them", class)
		}
		all = append(all, a)
	}
	return all
}
