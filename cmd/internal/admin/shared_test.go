package admin

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/cluster/diagnosis"
	"github.com/remora-storage/remora/internal/cluster/diagnosis/diagnosistest"
	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/volume/volumetest"
)

// healthyShared has a shared volume that the keeper on n1 owns, with the clients a on n2 and b on n3.
func healthyShared() (*rules.State, *v1alpha1.VolumeObject) {
	s, o := diagnosistest.Healthy(), volumetest.Shared(volumetest.Client("a", "n2"), volumetest.Client("b", "n3"))
	s.Volumes[0], s.Pods, o.Status.Copies = o, nil, "3/3"
	for _, node := range o.Status.Nodes {
		diagnosistest.Reports(status.InSync)(s, node)
	}
	for _, c := range o.Status.Clients {
		s.Pods = append(s.Pods, &corev1.Pod{Namespace: "shop", Name: c.Pod, UID: types.UID(c.UID),
			Spec: corev1.PodSpec{NodeName: c.Node}, Status: corev1.PodStatus{Phase: corev1.PodRunning}})
	}
	return s, o
}

func TestStatusOfASharedVolume(t *testing.T) {
	s, o := healthyShared()
	o.Status.Clients[1].Lost = true
	table := func(s *rules.State) string {
		var text strings.Builder
		require.NoError(t, (&Cluster{Out: &text}).printStatus([]VolumeStatus{StatusOf(o, s)}))
		return text.String()
	}
	for _, s := range []*rules.State{s, nil} {
		require.Regexp(t, ` a,\+1 +n1 +3/3 `, table(s))
		require.Contains(t, table(s), "shop/data-www: shared; the keeper on n1 owns it; clients: a on n2, b on n3 (lost)\n")
	}
	text, err := json.Marshal(StatusOf(o, s))
	require.NoError(t, err)
	require.Contains(t, string(text), `"pod":"","node":"n1"`)
	require.Contains(t, string(text),
		`"sharing":"cluster","clients":[{"pod":"a","uid":"a","node":"n2"},{"pod":"b","uid":"b","node":"n3","lost":true}]`)
	diagnosistest.Down(s, "n1")
	require.Contains(t, table(s), "no keeper owns it")
}

func TestExamineASharedVolume(t *testing.T) {
	for want, change := range map[string]func(*rules.State, *v1alpha1.VolumeObject){
		`^\[\]$`: func(*rules.State, *v1alpha1.VolumeObject) {},
		"no keeper owns it, so its pods wait: the replica on n1": func(s *rules.State, _ *v1alpha1.VolumeObject) { diagnosistest.Down(s, "n1") },
		`were released: b on n3 \(lost\)`:                        func(_ *rules.State, o *v1alpha1.VolumeObject) { o.Status.Clients[1].Lost = true },
		"mounted by 128 pods": func(_ *rules.State, o *v1alpha1.VolumeObject) {
			o.Status.Clients = make([]v1alpha1.Client, v1alpha1.MaxClients)
		},
	} {
		s, o := healthyShared()
		change(s, o)
		findings := diagnosis.Volume(s, o)
		require.Regexp(t, want, fmt.Sprint(findings))
	}
}

func TestExamineClients(t *testing.T) {
	s, _ := healthyShared()
	ownerError := func(_ context.Context, pod *corev1.Pod, _ string) string {
		return map[string]string{"b": "i/o timeout"}[pod.Name]
	}
	found := examineClients(t.Context(), s, ownerError)
	require.Len(t, found, 1)
	require.Equal(t, "pod shop/b", found[0].About)
	require.Contains(t, found[0].Text, `the keeper on node n1: "i/o timeout"`)
	diagnosistest.Down(s, "n1")
	require.Empty(t, examineClients(t.Context(), s, ownerError), "the finding about the volume has the cause")
}
