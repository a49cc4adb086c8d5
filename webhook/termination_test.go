package webhook

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/webhook/spec"
)

func TestPodsThatMayHaveADiskAnnounceTheirTermination(t *testing.T) {
	volume := func(fs string) spec.Spec {
		v, err := spec.ParseVolumeFlag("name=data,size=1073741824,class=default,replicas=1,sealing=on,trace=off" + fs)
		require.NoError(t, err)
		return spec.Spec{Volumes: []spec.Volume{v}}
	}
	claim := spec.Spec{}.WithProvisioned([]spec.Provisioned{{Volume: "data", Class: spec.DefaultClass}}, spec.BuiltIn())
	for name, c := range map[string]struct {
		spec               spec.Spec
		mode               Mode
		postStart, preStop bool
	}{
		"filesystem":       {volume(""), Node, true, false},
		"block":            {volume(",fs=ext4"), Node, false, true},
		"privileged block": {volume(",fs=xfs"), Privileged, false, true},
		"dev block":        {volume(",fs=ext4"), Dev, false, false},
		"claim":            {claim, Node, true, true},
	} {
		t.Run(name, func(t *testing.T) {
			container := sidecar(c.spec, c.mode, Config{}, &corev1.PodSpec{})
			require.Equal(t, c.postStart, postStart(container) != nil)
			require.Equal(t, c.preStop, container.Lifecycle != nil && container.Lifecycle.PreStop != nil)
			if c.preStop {
				require.Equal(t, []string{"/bin/remora-init", "terminating", "9440"}, container.Lifecycle.PreStop.Exec.Command)
			}
		})
	}
}
