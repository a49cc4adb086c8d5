package controller

import (
	"context"

	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume"
)

// volumeWriter is a client whose updates of Volumes keep status.observedGeneration current.
type volumeWriter struct{ client.Client }

// Update implements client.Writer.
func (w volumeWriter) Update(ctx context.Context, object client.Object, options ...client.UpdateOption) error {
	o, isVolume := object.(*v1alpha1.VolumeObject)
	if !isVolume {
		return w.Client.Update(ctx, object, options...)
	}
	next := volume.ForUpdate(o)
	err := w.Client.Update(ctx, next, options...)
	if err == nil {
		*o = *next
	}
	return err
}
