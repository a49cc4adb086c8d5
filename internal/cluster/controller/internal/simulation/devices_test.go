package simulation

import (
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cachefs/meta"
)

// rawEvery selects the seeds that have raw devices.
const rawEvery = 7

func diskKey() []byte { return meta.XattrKey(meta.Root, meta.XattrDisk) }

// volumeMode chooses the mode of a new claim, which may differ from that of its source.
func (w *world) volumeMode() *corev1.PersistentVolumeMode {
	if w.raw && w.chance(90) {
		return new(corev1.PersistentVolumeBlock)
	}
	return nil
}

// losesDevice sometimes fails the raw device of a mount, and reports whether it has failed. o and m may be nil.
func (w *world) losesDevice(o *v1alpha1.VolumeObject, m *mount) bool {
	if o != nil && m != nil && o.Raw() && !m.lost && !w.calm && w.chance(2) {
		m.lost, w.changed = true, true
		w.count("outcome: a raw device is lost")
	}
	return m != nil && m.lost
}

func (n *node) lostDevices() (uids []string) {
	for uid, m := range n.mounts {
		if m.lost {
			uids = append(uids, string(uid))
		}
	}
	slices.Sort(uids)
	return uids
}

func (w *world) checkDevices() error {
	for _, n := range w.nodes {
		if lost := n.lostDevices(); n.up && len(lost) > 0 {
			return fmt.Errorf("node %s still has the pods %v", n.name, lost)
		}
	}
	return nil
}
