package admission

import (
	"context"
	"encoding/json"
	"net/http"

	"sigs.k8s.io/controller-runtime/pkg/webhook/admission"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/webhook"
	"github.com/remora-storage/remora/webhook/spec"
)

// validateObject refuses a VolumeClass or SnapshotSchedule that cannot be used, before it replaces one that can.
func validateObject(_ context.Context, req admission.Request) (admission.Response, outcome) {
	var problems []spec.Problem
	var warnings []string
	switch req.Kind.Kind {
	case v1alpha1.KindVolumeClass:
		var class spec.Class
		class, problems = webhook.ParseClass(req.Object.Raw)
		if class.Ship > 0 && class.Bucket.URL == "" {
			warnings = append(warnings, "spec.ship: nothing is shipped, because the class has no bucket; "+
				"fix: add spec.bucket (docs/cluster-snapshots.md)")
		}
	case v1alpha1.KindSnapshotSchedule:
		var o v1alpha1.SnapshotSchedule
		if err := json.Unmarshal(req.Object.Raw, &o); err != nil {
			return admission.Errored(http.StatusBadRequest, err), failed
		}
		_, problems = spec.NewSchedule(&o)
	}
	if len(problems) > 0 {
		return refuse(problems), refused
	}
	return admission.Allowed("").WithWarnings(warnings...), accepted
}
