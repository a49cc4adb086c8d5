package volume

import (
	"encoding/json"
	"errors"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// LabelTombstone is on the ConfigMaps of v1alpha1.KeysNamespace that hold a Tombstone.
const LabelTombstone = v1alpha1.Group + "/deleted"

// Tombstone is the record of a Volume that somebody has deleted. Nodes delete data on its word alone, never
// because an object is missing.
type Tombstone struct {
	Volume *v1alpha1.VolumeObject `json:"volume"`
	Until  time.Time              `json:"until"` // it can be brought back
	Purge  bool                   `json:"purge"` // that time is over
}

const tombstoneKey = "tombstone"

// ParseTombstone reads one.
func ParseTombstone(m *corev1.ConfigMap) (t Tombstone, err error) {
	if err = json.Unmarshal([]byte(m.Data[tombstoneKey]), &t); err == nil && t.Volume == nil {
		err = errors.New("the volume field is missing")
	}
	if err != nil {
		return t, fmt.Errorf("parse tombstone %s/%s: %w", m.Namespace, m.Name, err)
	}
	return t, nil
}

// ConfigMap is how it is kept. version is that of the one that it replaces, if any.
func (t Tombstone) ConfigMap(version string) *corev1.ConfigMap {
	text, _ := json.Marshal(t) // plain data
	return &corev1.ConfigMap{
		ObjectMeta: metav1.ObjectMeta{Namespace: v1alpha1.KeysNamespace, Name: "deleted-" + string(t.Volume.UID),
			ResourceVersion: version, Labels: map[string]string{LabelTombstone: ""}},
		Data: map[string]string{tombstoneKey: string(text)},
	}
}

// Of tells whether it is of the same volume as an object.
func (t Tombstone) Of(o *v1alpha1.VolumeObject) bool {
	return t.Volume.ID() == o.ID() && t.Volume.Namespace == o.Namespace
}
