package admin

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cmd/internal/doctor"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/cluster/diagnosis"
	"github.com/remora-storage/remora/volume/health"
)

const (
	clientsTimeout  = 5 * time.Second // for the sidecars of all clients
	clientsRequests = 16              // concurrent port-forwards
)

// setShared fills in the owner and the clients of a shared volume. s is nil if the user may not query
// the nodes.
func (v *VolumeStatus) setShared(o *v1alpha1.VolumeObject, s *rules.State) {
	v.Sharing, v.Clients, v.Pod, v.Node = o.Spec.Sharing, o.Status.Clients, "", o.Status.OwnerNode
	if o.Status.Phase != v1alpha1.VolumeReady || !o.HadPod() || s != nil && s.OwnerDown(o) != nil {
		v.Node = ""
	}
}

// setRemote fills in the nodes of a volume whose pod has a remote mount.
func (v *VolumeStatus) setRemote(o *v1alpha1.VolumeObject, s *rules.State) {
	if v.Pod == "" {
		return
	}
	if v.Remote, v.Node = true, o.PodNode(); o.Status.Phase == v1alpha1.VolumeReady && (s == nil || s.OwnerDown(o) == nil) {
		v.ServerNode = o.Status.OwnerNode
	}
}

// podColumn returns the volume's pod or, as kubectl get volumes does, its first client and the number
// of others.
func (v *VolumeStatus) podColumn() string {
	switch len(v.Clients) {
	case 0:
		return v.Pod
	case 1:
		return v.Clients[0].Pod
	}
	return fmt.Sprintf("%s,+%d", v.Clients[0].Pod, len(v.Clients)-1)
}

func (v *VolumeStatus) describeSharing() string {
	owner := "no keeper owns it"
	if v.Node != "" {
		owner = "the keeper on " + v.Node + " owns it"
	}
	return "shared; " + owner + "; clients: " + cmp.Or(diagnosis.ListClients(v.Clients), "none")
}

// examineClients reports the pods that cannot reach the owner of a shared volume. Such a pod stays ready
// while its calls block, so only its sidecar knows. ownerError is called concurrently.
func examineClients(ctx context.Context, s *rules.State,
	ownerError func(ctx context.Context, pod *corev1.Pod, volume string) string,
) []doctor.Finding {
	ctx, cancel := context.WithTimeout(ctx, clientsTimeout)
	defer cancel()
	var requests errgroup.Group
	requests.SetLimit(clientsRequests)
	var results []*doctor.Finding
	for _, o := range s.Volumes {
		if !o.KeeperOwned() || s.OwnerDown(o) != nil || !s.Majority(o) {
			continue // a shared volume without an owner has its own finding
		}
		for _, pod := range s.Users(o) {
			if pod.Status.Phase != corev1.PodRunning || pod.DeletionTimestamp != nil || s.Nodes[pod.Spec.NodeName].Down() {
				continue
			}
			f := &doctor.Finding{}
			results = append(results, f)
			requests.Go(func() error {
				if why := ownerError(ctx, pod, o.Name); why != "" {
					*f = unreachableOwner(s, pod, o, why)
				}
				return nil
			})
		}
	}
	_ = requests.Wait() // no request returns an error
	var findings []doctor.Finding
	for _, f := range results {
		if f.Text != "" {
			findings = append(findings, *f)
		}
	}
	return findings
}

func unreachableOwner(s *rules.State, pod *corev1.Pod, o *v1alpha1.VolumeObject, why string) doctor.Finding {
	return doctor.Finding{Level: doctor.Stops, About: "pod " + pod.Namespace + "/" + pod.Name,
		Text: fmt.Sprintf("its calls on claim %s wait, because its sidecar is not connected to the owner, the keeper on node %s: %q",
			o.Spec.Claim, o.Status.OwnerNode, why),
		Fix: fmt.Sprintf("check the network between nodes %s and %s; if a NetworkPolicy selects the pod, add %s",
			pod.Spec.NodeName, o.Status.OwnerNode, health.EgressRule(s.System()))}
}

// ownerError returns why a pod's sidecar is not connected to the owner of a shared volume. It returns ""
// if the sidecar is connected or cannot be queried, as with hostNetwork: true.
func (c *Cluster) ownerError(ctx context.Context, pod *corev1.Pod, volume string) string {
	s, err := c.Sidecars(pod.Namespace)
	if err != nil {
		return ""
	}
	v, _ := readVolume(ctx, s, pod.Name, volume) // v is zero after an error
	return v.OwnerError
}
