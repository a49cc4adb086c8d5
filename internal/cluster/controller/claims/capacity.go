package claims

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"reflect"
	"slices"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/webhook/spec"
)

// labelDriver marks the CSIStorageCapacity objects that the controller manages.
const labelDriver = "csi.storage.k8s.io/drivername"

// publishCapacity maintains a CSIStorageCapacity for each node and StorageClass. A node with any
// usable space accepts claims of every size that its overcommit ratio allows: the
// objects keep pods off full nodes and off those without a suitable disk, and reserve nothing.
func (p *pass) publishCapacity() {
	owner := p.Budgets[rules.Guard]
	if owner == nil {
		return
	}
	have := map[string]*storagev1.CSIStorageCapacity{}
	for _, c := range p.Capacities {
		if metav1.IsControlledBy(c, owner) {
			have[c.Name] = c
		}
	}
	for _, node := range slices.Sorted(maps.Keys(p.Nodes)) {
		for _, sc := range p.StorageClasses {
			name := fmt.Sprintf("remora-%.10x", sha256.Sum256([]byte(node+"/"+sc.Name)))
			old := have[name]
			delete(have, name)
			if p.Nodes[node].Report == nil { // keep the object while a node plugin restarts
				continue
			}
			class := p.VolumeClasses[cmp.Or(sc.Parameters[spec.AttrClass], p.DefaultClass)]
			now := capacityOf(p.Nodes[node], sc.Name, class)
			if class.MayBeRemote {
				unlimited := templateCapacity(sc.Name) // the volume can be on any node
				now.Capacity, now.MaximumVolumeSize = unlimited.Capacity, unlimited.MaximumVolumeSize
			}
			now.ObjectMeta = rules.OwnedBy(owner, name, map[string]string{labelDriver: sc.Provisioner})
			p.updateCapacity(old, now)
		}
	}
	for _, sc := range p.StorageClasses {
		now := templateCapacity(sc.Name)
		now.ObjectMeta = rules.OwnedBy(owner, fmt.Sprintf("remora-template-%.10x", sha256.Sum256([]byte(sc.Name))),
			map[string]string{labelDriver: sc.Provisioner})
		p.updateCapacity(have[now.Name], now)
		delete(have, now.Name)
	}
	for _, name := range slices.Sorted(maps.Keys(have)) {
		p.write(rules.Delete, have[name])
	}
}

// templateCapacity returns the capacity of the nodes that Cluster Autoscaler simulates. Without it, the
// autoscaler would find that no new node suits a pod with a new claim.
func templateCapacity(class string) *storagev1.CSIStorageCapacity {
	size := resource.NewQuantity(spec.MaxSize, resource.BinarySI)
	return &storagev1.CSIStorageCapacity{StorageClassName: class, Capacity: size, MaximumVolumeSize: size,
		NodeTopology: &metav1.LabelSelector{MatchLabels: map[string]string{"cluster-autoscaler.kubernetes.io/template-node": "true"}}}
}

func capacityOf(n rules.Node, class string, settings spec.Class) *storagev1.CSIStorageCapacity {
	var free, largest int64
	for _, d := range n.UsableDisks(settings.DiskTags) {
		if d.Free < rules.MinFreeSpace {
			continue
		}
		free, largest = max(free, d.Free>>20<<20), max(largest, min(d.Uncommitted(), spec.MaxSize)>>20<<20)
	}
	if settings.EvictAbove > 0 && largest > settings.EvictAbove { // most of a large volume is in the bucket
		largest = spec.MaxSize
	}
	return &storagev1.CSIStorageCapacity{StorageClassName: class,
		NodeTopology: &metav1.LabelSelector{MatchLabels: map[string]string{corev1.LabelHostname: n.Object.Labels[corev1.LabelHostname]}},
		Capacity:     resource.NewQuantity(free, resource.BinarySI), MaximumVolumeSize: resource.NewQuantity(largest, resource.BinarySI)}
}

// updateCapacity writes a capacity only if it has changed by more than a fifth.
func (p *pass) updateCapacity(old, now *storagev1.CSIStorageCapacity) {
	switch {
	case old == nil:
		p.write(rules.Create, now)
	case old.Capacity == nil || old.MaximumVolumeSize == nil || !reflect.DeepEqual(old.NodeTopology, now.NodeTopology): // the topology is immutable
		p.write(rules.Delete, old)
	default:
		changed := func(was, is *resource.Quantity) bool {
			return max(was.Value()-is.Value(), is.Value()-was.Value()) > was.Value()/5
		}
		if changed(old.Capacity, now.Capacity) || changed(old.MaximumVolumeSize, now.MaximumVolumeSize) {
			now.ObjectMeta = *old.ObjectMeta.DeepCopy()
			p.write(rules.Update, now)
		}
	}
}
