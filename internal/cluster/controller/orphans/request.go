// Package orphans lists and deletes the snapshots of deleted namespaces.
//
// Such a namespace cannot hold Snapshot objects, and only the controller can reach the buckets. The
// kubectl plugin therefore creates a ConfigMap with a Request in the namespace of the keys, to which only
// administrators have access. The controller adds a Response, and the plugin deletes the ConfigMap.
package orphans

import (
	"encoding/json"
	"fmt"

	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/tiering/inventory"
)

const (
	label       = v1alpha1.Group + "/snapshot-request" // on the ConfigMap
	keyRequest  = "request"
	keyResponse = "response"
)

// Request asks for the snapshots of a deleted namespace, after deleting some of them.
type Request struct {
	Namespace string   `json:"namespace"`
	Delete    []string `json:"delete,omitempty"` // names of snapshot groups
}

// Response is the result of a Request.
type Response struct {
	Deleted []string `json:"deleted,omitempty"`
	// Snapshots lists the remaining snapshots. More counts those that do not fit into the ConfigMap.
	Snapshots []Snapshot `json:"snapshots,omitempty"`
	More      int        `json:"more,omitempty"`
	// Errors has a message for each bucket that could not be read, and each deletion that has failed.
	Errors []string `json:"errors,omitempty"`
}

// Snapshot is a snapshot group in the bucket of a class.
type Snapshot struct {
	inventory.Group
	Class string `json:"class"`
}

// ConfigMap returns the object that submits the request.
func (r Request) ConfigMap() *corev1.ConfigMap {
	text, _ := json.Marshal(r) // cannot fail for strings
	return &corev1.ConfigMap{Data: map[string]string{keyRequest: string(text)},
		Namespace: v1alpha1.KeysNamespace, GenerateName: "snapshot-request-", Labels: map[string]string{label: "true"}}
}

// ResponseOf returns the response in a request's ConfigMap, or nil if there is none yet.
func ResponseOf(m *corev1.ConfigMap) (r *Response, _ error) {
	if text, done := m.Data[keyResponse]; done {
		if err := json.Unmarshal([]byte(text), &r); err != nil {
			return nil, fmt.Errorf("decode the response in ConfigMap %s: %w", m.Name, err)
		}
	}
	return r, nil
}
