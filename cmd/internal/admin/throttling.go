package admin

import (
	"fmt"

	"github.com/remora-storage/remora/cmd/internal/doctor"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/webhook/spec"
)

// examineThrottling warns of each sidecar that its CPU limit slows down.
func examineThrottling(s *rules.State) (findings []doctor.Finding) {
	for _, pod := range s.Pods {
		report, sidecar := s.Nodes[pod.Spec.NodeName].Report, spec.SidecarOf(pod)
		if report == nil || sidecar == nil || report.Throttled[string(pod.UID)] == 0 {
			continue
		}
		findings = append(findings, doctor.Finding{Level: doctor.Warns, About: "sidecar CPU",
			Text: fmt.Sprintf("the sidecar of pod %s/%s was throttled by its CPU limit of %s in %d%% of the last minute's "+
				"scheduling periods, which delays its I/O", pod.Namespace, pod.Name, sidecar.Resources.Limits.Cpu(),
				report.Throttled[string(pod.UID)]),
			Fix: "raise spec.sidecar.resources.limits.cpu in the VolumeClass, and restart the pod (docs/reference/components.md#resources)"})
	}
	return findings
}
