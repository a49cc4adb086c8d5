package dev

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/webhook/spec"
)

func TestASharedVolumeKeepsItsNameWithoutASidecar(t *testing.T) {
	p := &pod{s: &supervisor{layout: layout(t.TempDir())}, namespace: "default", name: "web-0", title: "web-0"}
	p.spec.Volumes = []spec.Volume{{Name: "data", SharedVolume: "media"}}
	r := p.report(t.Context())
	require.Equal(t, "media", tenant(&r)+r.Volumes[0].Volume)
}
