package v1alpha1

import "slices"

// Sharing determines which pods can use a volume at the same time.
type Sharing string

// SharingCluster makes a keeper the owner of a volume. Pods on any node forward their calls to it.
const SharingCluster Sharing = "cluster"

// FormatCaching is the first value of status.format at which every member that becomes the owner of a shared
// volume waits for the leases of the previous owner, so that clients may cache metadata.
const FormatCaching = 4

// MaxClients is the number of pods that can mount a shared volume.
const MaxClients = 128

// Client is a pod that has a remote mount of a volume.
type Client struct {
	// Pod is the name of the pod.
	Pod string `json:"pod"`
	// UID is the UID of the pod.
	UID string `json:"uid"`
	// Node is the node of the pod.
	Node string `json:"node"`
	// Lost is set while the pod's node is lost. The owner then releases the pod's locks.
	Lost bool `json:"lost,omitempty"`
	// Continued is set for a mount that used a replica on its own node until that disk failed.
	Continued bool `json:"continued,omitempty"`
}

// Client returns the client with the given pod UID, or nil.
func (v *Volume) Client(uid string) *Client {
	if i := slices.IndexFunc(v.Clients, func(c Client) bool { return c.UID == uid }); i >= 0 {
		return &v.Clients[i]
	}
	return nil
}

// Shared reports whether pods on any node can mount the volume at the same time.
func (o *VolumeObject) Shared() bool { return o.Spec.Sharing == SharingCluster }

// HadPod reports whether a pod has ever been granted the volume.
func (o *VolumeObject) HadPod() bool { return o.Status.OwnerUID != "" || o.Status.OwnerSettings != "" }
