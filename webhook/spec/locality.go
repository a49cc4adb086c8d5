package spec

import (
	"fmt"

	"k8s.io/apimachinery/pkg/labels"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// setLocality sets whether the pods of the class may have remote mounts.
func (c *Class) setLocality(s v1alpha1.VolumeClassSpec) []Problem {
	c.NodeSelector, c.WitnessNodeSelector = s.NodeSelector, s.WitnessNodeSelector
	p := Problem{Key: "spec.locality", Value: string(s.Locality), HasValue: true}
	switch {
	case s.Locality == "" || s.Locality == v1alpha1.LocalityRequired:
		return nil
	case s.Locality != v1alpha1.LocalityPreferred:
		p.What, p.Allowed = "is unknown", `"required", "preferred"`
		p.Fix = didYouMean(p.Value, []string{"required", "preferred"}, `use "preferred", or omit the field`)
	case s.Engine == v1alpha1.EngineLocal:
		p.What, p.Allowed, p.Fix = "is set, but the local engine has no remote mounts", `"required"`, "remove it"
	default:
		c.MayBeRemote = true
		return nil
	}
	return []Problem{p}
}

// Selects reports whether the class's selectors allow a replica on a node with the given labels.
func (c Class) Selects(node labels.Set) bool {
	forWitnesses := len(c.WitnessNodeSelector) > 0 && labels.ValidatedSetSelector(c.WitnessNodeSelector).Matches(node)
	return !forWitnesses && labels.ValidatedSetSelector(c.NodeSelector).Matches(node)
}

// localityRemote is the value of the key locality in the Flag of a Volume with Remote.
const localityRemote = "remote"

func (v *Volume) setLocalityFlag(value string) error {
	v.Remote = value == localityRemote
	if v.MayBeRemote = v.Remote || value == string(v1alpha1.LocalityPreferred); !v.MayBeRemote {
		return fmt.Errorf("locality %q is not %q or %q", value, v1alpha1.LocalityPreferred, localityRemote)
	}
	return nil
}

// HasRemoteMount reports whether the pod's sidecar forwards its calls to the volume's owner.
func (v Volume) HasRemoteMount() bool { return v.Remote || v.SharedVolume != "" }
