package migration

import (
	"context"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/internal/finding"
)

// Unfinished returns a finding for each migration in the cluster that has not ended. Kubernetes itself
// only reports its claim as Lost.
func Unfinished(ctx context.Context, c client.Reader) (all []finding.Finding, _ error) {
	var sources corev1.PersistentVolumeList
	if err := c.List(ctx, &sources, client.HasLabels{key}); err != nil {
		return nil, err
	}
	for _, pv := range sources.Items {
		r, err := recordOf(&pv)
		if err != nil {
			return nil, err
		} else if r == nil || r.Phase == done {
			continue
		}
		s := state{Migration: &Migration{Namespace: r.Original.Namespace, Claim: r.Original.Name}, record: *r, source: &pv}
		all = append(all, finding.Finding{Level: finding.Warns, About: "claim " + s.Namespace + "/" + s.Claim,
			Text: fmt.Sprintf("its migration to class %s is in phase %s, so its pods may be unable to start; PersistentVolume %s "+
				"has the original data", s.Class, s.Phase, pv.Name),
			Fix: "unless the command is still running: " + s.resumeCommand()})
	}
	return all, nil
}
