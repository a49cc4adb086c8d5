package admin

import (
	"context"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cmd/internal/doctor"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/volume/health"
)

// examineKeyService reports the controller's last check of the key service, if the nodes use one.
func (c *Cluster) examineKeyService(ctx context.Context, s *rules.State) []doctor.Finding {
	usesService := func(n rules.Node) bool { return n.Report != nil && n.Report.KeyService }
	if !slices.ContainsFunc(slices.Collect(maps.Values(s.Nodes)), usesService) {
		return nil
	}
	var check corev1.ConfigMap
	err := c.Objects.Get(ctx, client.ObjectKey{Namespace: v1alpha1.KeysNamespace, Name: health.KeyServiceCheck}, &check)
	f := doctor.Finding{Level: doctor.Fine, About: "key service", Text: "is usable"}
	if err != nil {
		f.Level, f.Text = doctor.Warns, "cannot be checked: "+err.Error()
		f.Fix = "use an administrator's kubeconfig, and check that the controller has --key-service-address"
	} else if problem := check.Data[health.KeyServiceProblem]; problem != "" {
		f.Level, f.Text = doctor.Stops, problem
		f.Fix = "fix the error before you upgrade Remora or reboot a node; see docs/operate/security.md#key-service"
	}
	return []doctor.Finding{f}
}
