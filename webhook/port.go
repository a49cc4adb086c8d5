package webhook

import (
	"cmp"
	"strconv"

	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/webhook/spec"
)

// Port is where the sidecar serves /readyz, /status and /metrics in node and privileged mode, unless
// the pod needs that port itself; see PortOf. With hostNetwork, the port would be exposed on the node
// and usable by only one pod, so the sidecar listens on statusSocket instead, which only its own
// container can reach.
const Port = 9440

// sparePort is the first port that the sidecar tries if a container of its pod declares Port.
const sparePort = 19440

const statusSocket = "unix:" + RunPath + "/sidecar.sock"

// PortOf returns the port of an injected pod's sidecar, from the pod's status annotation.
func PortOf(annotations map[string]string) int32 { return cmp.Or(readStatus(annotations).Port, Port) }

// choosePort returns the port that the pod requests for its sidecar, or else one that no container
// declares.
func choosePort(s spec.Spec, pod *corev1.PodSpec) int32 {
	if s.Port != 0 {
		return s.Port
	} else if declaringContainer(pod, Port) == "" {
		return Port
	}
	port := int32(sparePort)
	for declaringContainer(pod, port) != "" {
		port++
	}
	return port
}

// declaringContainer returns the name of a container that declares a TCP port, or "" if none does.
func declaringContainer(pod *corev1.PodSpec, port int32) (name string) {
	eachContainer(pod, func(_ string, c *container) {
		for _, p := range c.Ports {
			if p.ContainerPort == port && cmp.Or(p.Protocol, corev1.ProtocolTCP) == corev1.ProtocolTCP && c.Name != ContainerName {
				name = c.Name
			}
		}
	})
	return name
}

// statusAddress is the address of the sidecar's status server.
type statusAddress struct {
	listen string // the value of the sidecar's --listen flag
	probe  string // the argument of `remora-init ready`
}

func statusAddressOf(s spec.Spec, pod *corev1.PodSpec) statusAddress {
	if pod.HostNetwork {
		return statusAddress{listen: statusSocket, probe: statusSocket}
	}
	port := strconv.Itoa(int(choosePort(s, pod)))
	return statusAddress{listen: ":" + port, probe: port}
}
