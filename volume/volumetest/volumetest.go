// Package volumetest provides Volume objects and an in-memory API server for tests.
package volumetest

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume"
)

// Replica returns the ID of the initial member on a node named n1 to n9.
func Replica(node string) string { return strings.Repeat(node[1:], 16) }

// Ready returns a Ready volume "data" of a pod in namespace "shop", with a voter in disk-0 of each
// node. The pod runs on the first node, and its UID equals its name.
func Ready(pod string, nodes ...string) *v1alpha1.VolumeObject {
	o := &v1alpha1.VolumeObject{Namespace: "shop", Name: "data-" + pod,
		UID: types.UID("uid-" + pod), Labels: map[string]string{v1alpha1.Group + "/volume": "data"}}
	o.Spec.Replicas, o.Status.NamespaceUID = len(nodes), "shop"
	v := v1alpha1.Volume{Class: "replicated", Size: 1 << 30, Group: Replica("n9")}
	volume.Acquire(&v, volume.Owner{Pod: pod, UID: pod, Node: nodes[0]}, "disk-0", nil)
	volume.AdvanceEpoch(&v, volume.Grant)
	volume.Place(&v, nodes, false)
	for _, node := range nodes {
		volume.Join(&v, v1alpha1.Member{Replica: Replica(node), Node: node, Disk: "disk-0"})
	}
	v.Phase = v1alpha1.VolumeReady
	volume.Store(o, v, time.Time{})
	return o
}

// Shared returns the Ready volume "data-www" of the claim "www" in namespace "shop", which is shared
// across nodes. It has voters on n1, n2 and n3, and the keeper on n1 owns it.
func Shared(clients ...v1alpha1.Client) *v1alpha1.VolumeObject {
	o := Ready("www", "n1", "n2", "n3")
	o.Spec.Claim, o.Spec.Sharing = "www", v1alpha1.SharingCluster
	v := o.Volume()
	v.OwnerPod, v.OwnerUID, v.AssignedNode, v.AssignedDisk = "", "", "", ""
	v.Clients, v.OwnerSettings = clients, "{}"
	volume.Store(o, v, time.Time{})
	return o
}

// Client returns a client whose UID equals the name of its pod.
func Client(pod, node string) v1alpha1.Client { return v1alpha1.Client{Pod: pod, UID: pod, Node: node} }

// API is a fake API server that stores at most one Volume. It is not safe for concurrent use.
type API struct {
	Object *v1alpha1.VolumeObject
	Writes int
	Away   error // if set, every request fails with this error
}

// Volume returns a copy of the stored Volume.
func (a *API) Volume(context.Context, string, string) (*v1alpha1.VolumeObject, error) {
	if a.Away != nil || a.Object == nil {
		return nil, cmp.Or(a.Away, volume.ErrNotFound)
	}
	return a.Object.DeepCopy(), nil
}

// CreateVolume stores a new Volume, or fails if one exists.
func (a *API) CreateVolume(ctx context.Context, o *v1alpha1.VolumeObject) (*v1alpha1.VolumeObject, error) {
	if a.Away != nil || a.Object != nil {
		return nil, cmp.Or(a.Away, volume.ErrConflict)
	}
	a.Object = o.DeepCopy()
	a.Object.UID = types.UID(fmt.Sprint("made-", a.Writes))
	return a.UpdateVolume(ctx, a.Object)
}

// UpdateVolume replaces the stored Volume if the resourceVersion matches.
func (a *API) UpdateVolume(ctx context.Context, o *v1alpha1.VolumeObject) (*v1alpha1.VolumeObject, error) {
	if was, err := a.Volume(ctx, o.Namespace, o.Name); err != nil || was.ResourceVersion != o.ResourceVersion {
		return nil, cmp.Or(err, volume.ErrConflict)
	}
	a.Writes++
	a.Object = o.DeepCopy()
	a.Object.ResourceVersion = strconv.Itoa(a.Writes)
	return a.Object.DeepCopy(), nil
}

// Change simulates an update of the stored Volume by another client.
func (a *API) Change(change func(*v1alpha1.Volume)) *v1alpha1.VolumeObject {
	v := a.Object.DeepCopy().Volume()
	change(&v)
	a.Writes++
	a.Object = a.Object.DeepCopy()
	volume.Store(a.Object, v, time.Time{})
	a.Object.ResourceVersion = strconv.Itoa(a.Writes)
	return a.Object.DeepCopy()
}
