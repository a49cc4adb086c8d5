package webhook

import (
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/webhook/spec"
)

// MeshExclusions returns the annotations that a pod with these volumes still needs, so that Istio and
// Linkerd do not proxy its replication. The meshes read them when they inject their proxies, which is
// usually before the sidecar is injected.
func MeshExclusions(annotations map[string]string, s spec.Spec, m Mode) map[string]string {
	missing := map[string]string{}
	for _, key := range meshKeys() {
		if ports := splitPorts(annotations[key]); usesPeers(s, m) && !slices.Contains(ports, peerPort()) {
			missing[key] = strings.Join(append(ports, peerPort()), ",")
		}
	}
	return missing
}

func meshKeys() []string {
	return []string{"config.linkerd.io/skip-outbound-ports", "traffic.sidecar.istio.io/excludeOutboundPorts"}
}

func peerPort() string { return strconv.Itoa(v1alpha1.PeerPort) }

func splitPorts(list string) []string {
	return strings.FieldsFunc(list, func(r rune) bool { return r == ',' || r == ' ' })
}

// usesPeers reports whether the sidecar may connect to keepers. Even a volume with one replica can get more
// while its pod runs.
func usesPeers(s spec.Spec, m Mode) bool {
	served := func(v spec.Volume) bool { return v.Engine != v1alpha1.EngineLocal }
	return m == Node && (len(s.Provisioned) > 0 || slices.ContainsFunc(s.Volumes, served))
}

// bypassServiceMesh excludes the peer port from service mesh proxies, so that the sidecar can reach
// keepers before the proxy has started. It removes exclusions from an earlier injection that are no
// longer needed, and returns the keys of the annotations that contain an injected port.
func bypassServiceMesh(t *corev1.PodTemplateSpec, s spec.Spec, m Mode, old status) (added []string) {
	missing := MeshExclusions(t.Annotations, s, m)
	for _, key := range meshKeys() {
		switch ours := slices.Contains(old.Annotations, key); {
		case missing[key] != "":
			t.Annotations[key], added = missing[key], append(added, key)
		case ours && usesPeers(s, m):
			added = append(added, key)
		case ours:
			if t.Annotations[key] = strings.Join(removeOnce(splitPorts(t.Annotations[key]), []string{peerPort()}), ","); t.Annotations[key] == "" {
				delete(t.Annotations, key)
			}
		}
	}
	return added
}
