package admin

import (
	"context"
	"fmt"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/cmd/internal/doctor"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
)

// machine has the network settings of a VirtualMachineInstance of KubeVirt.
type machine struct {
	Spec struct {
		Domain struct {
			Devices struct {
				Interfaces []machineInterface `json:"interfaces"`
			} `json:"devices"`
		} `json:"domain"`
		Networks []machineNetwork `json:"networks"`
	} `json:"spec"`
}

type machineInterface struct {
	Name       string     `json:"name"`
	Bridge     *struct{}  `json:"bridge"` // KubeVirt fills in its default binding when it admits the object
	Masquerade *struct{}  `json:"masquerade"`
	Ports      []struct{} `json:"ports"`
}

type machineNetwork struct {
	Name   string    `json:"name"`
	Pod    *struct{} `json:"pod"`
	Multus struct {
		Default bool `json:"default"`
	} `json:"multus"`
}

// bridgedPodInterface returns the name of the interface that gives the pod's IP address to the guest, or "".
func (m *machine) bridgedPodInterface() string {
	for _, i := range m.Spec.Domain.Devices.Interfaces {
		primary := func(n machineNetwork) bool { return n.Name == i.Name && (n.Pod != nil || n.Multus.Default) }
		if i.Bridge != nil && slices.ContainsFunc(m.Spec.Networks, primary) {
			return i.Name
		}
	}
	return ""
}

// catchAllInterface returns the name of an interface that forwards all of the pod's ports to the guest, or "".
func (m *machine) catchAllInterface() string {
	for _, i := range m.Spec.Domain.Devices.Interfaces {
		if i.Masquerade != nil && len(i.Ports) == 0 {
			return i.Name
		}
	}
	return ""
}

// examineMachines reports the virtual machines that cut their sidecars off from the network.
func examineMachines(ctx context.Context, objects client.Reader, s *rules.State) (findings []doctor.Finding) {
	for _, pod := range s.Pods {
		owner := metav1.GetControllerOfNoCopy(pod)
		if claimed, _ := s.ClaimsOf(pod); owner == nil || owner.Kind != "VirtualMachineInstance" || len(claimed) == 0 {
			continue
		}
		var m machine
		var object unstructured.Unstructured
		object.SetGroupVersionKind(schema.FromAPIVersionAndKind(owner.APIVersion, owner.Kind))
		err := objects.Get(ctx, client.ObjectKey{Namespace: pod.Namespace, Name: owner.Name}, &object)
		if err == nil {
			err = runtime.DefaultUnstructuredConverter.FromUnstructured(object.Object, &m)
		}
		if client.IgnoreNotFound(err) != nil {
			return append(findings, unreadable("virtual machines", err)...)
		} else if name := m.bridgedPodInterface(); name != "" {
			findings = append(findings, doctor.Finding{Level: doctor.Stops, About: "virtual machine " + pod.Namespace + "/" + owner.Name,
				Text: fmt.Sprintf("interface %s has the binding bridge, which gives the address of pod %s to the guest, so its "+
					"sidecar cannot reach other replicas or the bucket", name, pod.Name),
				Fix: "replace bridge: {} with masquerade: {} in that interface, list the guest's ports, and restart the " +
					"machine (docs/use/virtual-machines.md)"})
		} else if name := m.catchAllInterface(); name != "" {
			findings = append(findings, doctor.Finding{Level: doctor.Warns, About: "virtual machine " + pod.Namespace + "/" + owner.Name,
				Text: fmt.Sprintf("interface %s lists no ports, so the guest receives the requests for the status and "+
					"metrics of the sidecar in pod %s", name, pod.Name),
				Fix: "list the guest's ports in that interface, and restart the machine (docs/use/virtual-machines.md)"})
		}
	}
	return findings
}
