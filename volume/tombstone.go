package volume

import (
	"encoding/json"
	"errors"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// LabelTombstone marks the ConfigMaps in v1alpha1.KeysNamespace that hold a Tombstone.
const LabelTombstone = v1alpha1.Group + "/deleted"

// Tombstone records that a user deleted a Volume. Nodes delete data only because of a tombstone,
// never because a Volume object is missing.
type Tombstone struct {
	Volume *v1alpha1.VolumeObject `json:"volume"`
	Until  time.Time              `json:"until"` // the deletion can be undone until this time
	Purge  bool                   `json:"purge"` // Until has passed, so nodes delete the data
}

const tombstoneKey = "tombstone"

// ParseTombstone decodes a Tombstone from its ConfigMap.
func ParseTombstone(m *corev1.ConfigMap) (t Tombstone, err error) {
	if err = json.Unmarshal([]byte(m.Data[tombstoneKey]), &t); err == nil && t.Volume == nil {
		err = errors.New("the volume field is missing")
	}
	if err != nil {
		return t, fmt.Errorf("parse tombstone %s/%s: %w", m.Namespace, m.Name, err)
	}
	return t, nil
}

// ConfigMap encodes the tombstone. Its label LabelKeyNamespace tells whom it concerns even if its
// content is corrupt; older releases omit that label. version is the resourceVersion of the
// ConfigMap to replace, if any.
func (t Tombstone) ConfigMap(version string) *corev1.ConfigMap {
	text, _ := json.Marshal(t) // plain data, so encoding cannot fail
	return &corev1.ConfigMap{
		Namespace: v1alpha1.KeysNamespace, Name: "deleted-" + string(t.Volume.UID),
		ResourceVersion: version,
		Labels:          map[string]string{LabelTombstone: "", LabelKeyNamespace: t.Volume.Namespace},
		Data:            map[string]string{tombstoneKey: string(text)},
	}
}

// Of reports whether the tombstone belongs to the same volume as o.
func (t Tombstone) Of(o *v1alpha1.VolumeObject) bool {
	return t.Volume.ID() == o.ID() && t.Volume.Namespace == o.Namespace
}
