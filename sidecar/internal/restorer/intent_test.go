package restorer

import (
	"context"
	"errors"
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/sidecar/internal/binding"
	"github.com/remora-storage/remora/webhook/spec"
)

// readOnly has a Pending volume, and fails each update with its error.
type readOnly struct{ err error }

func (readOnly) Get(_ context.Context, name string) (v1alpha1.Volume, error) {
	return v1alpha1.Volume{Name: name, Phase: v1alpha1.VolumePending}, nil
}

func (r readOnly) Update(_ context.Context, v v1alpha1.Volume) (v1alpha1.Volume, error) {
	return v, r.err
}

// Without the record, an interrupted restore starts empty once its annotation is removed.
func TestRestoreDoesNotBeginUnrecorded(t *testing.T) {
	objects, log := readOnly{errors.New("the API server is unavailable")}, slog.New(slog.DiscardHandler)
	var requested spec.Volume
	requested.Bucket.From = "@monday"
	b := binding.New(binding.Config{Spec: requested, Name: "data-db-0", Objects: objects, Logger: log})
	v := New(&Config{InCluster: true, Objects: objects, Logger: log}, b, nil, nil)
	require.ErrorIs(t, v.recordRestore(t.Context()), objects.err)
}

// The volume may have just been undeleted, and then has newer data than any snapshot.
func TestSkippedRestoreDoesNotAdviseDeletion(t *testing.T) {
	v := New(&Config{InCluster: true}, binding.New(binding.Config{Name: "data-db-0"}), nil, nil)
	require.NotContains(t, v.whySkipped(), "delete")
}
