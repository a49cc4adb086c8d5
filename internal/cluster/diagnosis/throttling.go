package diagnosis

import (
	"fmt"

	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/finding"
	"github.com/remora-storage/remora/webhook/spec"
)

// Throttling warns of each sidecar that its CPU limit slows down.
func Throttling(s *rules.State) (findings []finding.Finding) {
	for _, pod := range s.Pods {
		report, sidecar := s.Nodes[pod.Spec.NodeName].Report, spec.SidecarOf(pod)
		if report == nil || sidecar == nil || report.Throttled[string(pod.UID)] == 0 {
			continue
		}
		findings = append(findings, finding.Finding{Level: finding.Warns, About: "sidecar of pod " + pod.Namespace + "/" + pod.Name,
			Text: fmt.Sprintf("was throttled by its CPU limit of %s in %d%% of the last minute's "+
				"scheduling periods, which delays its I/O", sidecar.Resources.Limits.Cpu(),
				report.Throttled[string(pod.UID)]),
			Fix: "raise spec.sidecar.resources.limits.cpu in the VolumeClass, and restart the pod (docs/reference/components.md#resources)"})
	}
	return findings
}
