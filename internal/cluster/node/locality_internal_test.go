package node

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/node/internal/datadisk"
	"github.com/remora-storage/remora/volume/volumetest"
	"github.com/remora-storage/remora/webhook/spec"
)

// oneClass is an API with one class, and a node in the pool "compute".
type oneClass struct {
	API
	policy v1alpha1.ClusterPolicy
}

func (a oneClass) Class(context.Context, string) (*v1alpha1.VolumeClass, error) {
	return &v1alpha1.VolumeClass{Spec: v1alpha1.VolumeClassSpec{ClusterPolicy: a.policy}}, nil
}

func (oneClass) Read(_ context.Context, _ string, into any) (bool, error) {
	into.(*corev1.Node).Labels = map[string]string{"pool": "compute"}
	return true, nil
}

func TestWhyRemote(t *testing.T) {
	storage, compute := map[string]string{"pool": "storage"}, map[string]string{"pool": "compute"}
	for name, c := range map[string]struct {
		policy                        v1alpha1.ClusterPolicy
		volume                        *v1alpha1.VolumeObject
		required, userNamespace, full bool
		want                          string
	}{
		"a suitable node":        {policy: v1alpha1.ClusterPolicy{NodeSelector: compute}},
		"replicas elsewhere":     {volume: volumetest.Ready("db", "n1", "n2", "n3")},
		"an unselected node":     {policy: v1alpha1.ClusterPolicy{NodeSelector: storage}, want: "does not select"},
		"a node for witnesses":   {policy: v1alpha1.ClusterPolicy{WitnessNodeSelector: compute}, want: "does not select"},
		"no disk with the tags":  {policy: v1alpha1.ClusterPolicy{DiskTags: []string{"ssd"}}, want: "ssd"},
		"one replica, elsewhere": {volume: volumetest.Ready("db", "n1"), want: "only replica is on node n1"},
		"a full disk":            {full: true, want: "is full"},
		"locality required":      {policy: v1alpha1.ClusterPolicy{NodeSelector: storage}, required: true},
		"a user namespace":       {policy: v1alpha1.ClusterPolicy{NodeSelector: storage}, userNamespace: true},
	} {
		t.Run(name, func(t *testing.T) {
			ad := newSharedAdmitter(t).admitter
			ad.cfg.API = oneClass{policy: c.policy}
			space := datadisk.Space{Total: 1 << 40, Free: 1 << 40}
			if c.full {
				space.Free = 1 << 20
			}
			ad.disks = &diskDirs{data: datadisk.New(datadisk.Config{Root: t.TempDir(),
				Measure: func(string) (datadisk.Space, error) { return space, nil }})}
			pod := &corev1.Pod{UID: "new", Spec: corev1.PodSpec{HostUsers: new(!c.userNamespace)}}
			why, err := ad.whyRemote(t.Context(), pod, c.volume, spec.Volume{Class: "own", Size: 1 << 30, MayBeRemote: !c.required})
			require.NoError(t, err)
			require.Equal(t, c.want == "", why == "", why)
			require.Contains(t, why, c.want)
		})
	}
}
