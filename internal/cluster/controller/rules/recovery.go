package rules

import (
	"cmp"
	"hash/fnv"
	"maps"
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/health"
)

// chooseKeyHolder gives an encrypted volume with one member a second node for a share of its key.
func (p *pass) chooseKeyHolder(o *v1alpha1.VolumeObject) {
	v := o.Volume()
	if v.KeyID == "" || v.LiveReplicas() != 1 || v.Witness != "" {
		delete(o.Annotations, volume.AnnotationKeyHolder)
		return
	}
	stays := func(node string) bool {
		n := p.Nodes[node]
		return n.Object != nil && !p.lost[node] && !n.evacuating() && !volume.HasMember(&v, node)
	}
	if stays(volume.KeyHolder(o)) {
		return
	}
	var highest uint64
	for node, n := range p.Nodes { // rendezvous hashing spreads the volumes
		h := fnv.New64a()
		_, _ = h.Write([]byte(node + o.ID())) // never fails
		if n.Report != nil && stays(node) && h.Sum64() >= highest {
			highest = h.Sum64()
			metav1.SetMetaDataAnnotation(&o.ObjectMeta, volume.AnnotationKeyHolder, node)
		}
	}
}

// StrandedVolume is a volume that the API server has lost, with the nodes that have it.
type StrandedVolume struct {
	volume.Stranded
	Nodes []string
}

// Stranded returns the volumes that only the nodes know, sorted by namespace and name.
func (s *State) Stranded() []StrandedVolume {
	byID := map[string]StrandedVolume{}
	for _, m := range s.Contacts {
		contact := health.ParseContact(m.Name, m.Data)
		if contact.Stranded == "" {
			continue
		}
		for _, v := range contact.StrandedVolumes() {
			seen := byID[v.ID]
			v.Deleted, v.Problem = v.Deleted || seen.Deleted, cmp.Or(v.Problem, seen.Problem)
			byID[v.ID] = StrandedVolume{v, append(seen.Nodes, contact.Node)}
		}
	}
	for i := 0; len(byID) > 0 && i < len(s.Volumes); i++ {
		delete(byID, s.Volumes[i].ID())
	}
	return slices.SortedFunc(maps.Values(byID), func(a, b StrandedVolume) int {
		return cmp.Or(cmp.Compare(a.Namespace, b.Namespace), cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID))
	})
}

// firstContactTimeout is how long a new installation waits for a node plugin's contact.
const firstContactTimeout = time.Minute

// AwaitsContacts reports whether the installation is so new that nodes may still report stranded volumes.
func (s *State) AwaitsContacts() bool {
	if len(s.Volumes) > 0 {
		return false
	}
	reported := map[string]bool{}
	for _, m := range s.Contacts {
		reported[health.ParseContact(m.Name, m.Data).Pod] = true
	}
	for _, pod := range s.OwnPods {
		if pod.Labels[labelName] == "remora-node" && !reported[pod.Name] && s.Now.Sub(pod.CreationTimestamp.Time) < firstContactTimeout {
			return true
		}
	}
	return false
}
