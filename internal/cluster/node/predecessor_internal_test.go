package node

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume"
)

// oneNode is an API server whose only object is a Node with the given Ready condition, unless that is empty.
type oneNode struct {
	API
	ready corev1.ConditionStatus
}

func (a oneNode) Read(_ context.Context, _ string, into any) (bool, error) {
	if a.ready != "" {
		into.(*corev1.Node).Status.Conditions = []corev1.NodeCondition{{Type: corev1.NodeReady, Status: a.ready}}
	}
	return a.ready != "", nil
}

func TestAPodWaitsForTheWriteBackOnAnotherNode(t *testing.T) {
	for name, c := range map[string]struct {
		ready           corev1.ConditionStatus
		node, mountedBy string
		avoid           []string
		waits           bool
	}{
		"the disk is mounted":              {ready: corev1.ConditionTrue, node: "n1", mountedBy: "old", waits: true},
		"the disk is unmounted":            {ready: corev1.ConditionTrue, node: "n1"},
		"the annotation names another pod": {ready: corev1.ConditionTrue, node: "n1", mountedBy: "older"},
		"the pod is failed over":           {ready: corev1.ConditionTrue, node: "n1", mountedBy: "old", avoid: []string{"n1"}},
		"the pod has left this node":       {ready: corev1.ConditionTrue, node: "n2", mountedBy: "old"},
		"the node is unreachable":          {ready: corev1.ConditionUnknown, node: "n1", mountedBy: "old"},
		"the node is deleted":              {node: "n1", mountedBy: "old"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ad := &admitter{cfg: &Config{Node: "n2", API: oneNode{ready: c.ready}, WriteBackWait: time.Minute}, pods: &podTable{}}
				o := &v1alpha1.VolumeObject{Name: "data"}
				o.Status.OwnerPod, o.Status.OwnerUID, o.Status.OwnerNode, o.Status.Avoid = "db-0", "old", c.node, c.avoid
				volume.SetMountedBy(o, c.mountedBy)
				for range 2 {
					require.Equal(t, c.waits, ad.checkWrittenBack(t.Context(), o) != nil)
					time.Sleep(40 * time.Second)
				}
				require.Nil(t, ad.checkWrittenBack(t.Context(), o), "the wait is limited")
			})
		})
	}
}
