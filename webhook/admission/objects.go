package admission

import (
	"context"

	admissionv1 "k8s.io/api/admission/v1"
	"sigs.k8s.io/controller-runtime/pkg/webhook/admission"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/webhook"
	"github.com/remora-storage/remora/webhook/spec"
)

// validateObject rejects an invalid VolumeClass or SnapshotSchedule before it can overwrite a valid
// one.
func validateObject(_ context.Context, req admission.Request) (admission.Response, outcome) {
	var problems []spec.Problem
	var class spec.Class
	switch {
	// generateName has not been applied yet, so validation is left to the schema and the
	// controller.
	case req.Name == "", req.Operation == admissionv1.Delete:
	case req.Kind.Kind == v1alpha1.KindVolumeClass:
		class, problems = webhook.ParseClass(req.Object.Raw)
	case req.Kind.Kind == v1alpha1.KindSnapshotSchedule:
		problems = webhook.CheckSchedule(req.Object.Raw)
	}
	if len(problems) > 0 {
		return refuse(problems), refused
	}
	return admission.Allowed("").WithWarnings(classWarnings(class)...), accepted
}

// classWarnings returns warnings for VolumeClass fields that have no effect.
func classWarnings(class spec.Class) (all []string) {
	if class.Ship > 0 && class.Bucket.URL == "" {
		all = append(all, "spec.ship: nothing is shipped, because the class has no bucket; "+
			"fix: add spec.bucket (docs/backup/snapshots.md)")
	}
	if class.KeepSnapshots > 0 && class.Bucket.URL == "" {
		all = append(all, "spec.snapshots.keep: no snapshots can be taken, because the class has no bucket; "+
			"fix: add spec.bucket (docs/backup/snapshots.md)")
	}
	if class.Scheduled.Schedule != "" && class.Bucket.URL == "" {
		all = append(all, "spec.snapshots.schedule: no snapshots are taken, because the class has no bucket; "+
			"fix: add spec.bucket (docs/backup/snapshots.md)")
	}
	if (class.EvictAbove > 0 || class.EvictAfter > 0) && class.Bucket.URL == "" {
		all = append(all, "spec.evictAbove, spec.evictAfter: all data stays on disk, because the class has no bucket; "+
			"fix: add spec.bucket (docs/backup/cold-data.md)")
	}
	return all
}
