package diagnosis

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/cluster/diagnosis/diagnosistest"
	"github.com/remora-storage/remora/internal/finding"
	"github.com/remora-storage/remora/internal/identity"
	"github.com/remora-storage/remora/volume/health"
	"github.com/remora-storage/remora/volume/volumetest"
)

func TestExamine(t *testing.T) {
	ca, err := identity.OpenNodeCA(t.TempDir(), "n1", nil)
	require.NoError(t, err)
	fails := func(kind, reason string) func(*rules.State) {
		return func(s *rules.State) {
			s.Volumes[0].Status.Conditions = []metav1.Condition{{Type: kind, Reason: reason, Message: "so"}}
		}
	}
	pool := func(key, value string, copies int) func(*rules.State) {
		return func(s *rules.State) {
			s.Nodes["n1"].Object.Labels = map[string]string{key: value}
			s.Nodes["n2"].Object.Labels = s.Nodes["n1"].Object.Labels
			s.Volumes[0].Status.Members = s.Volumes[0].Status.Members[:copies]
		}
	}
	for want, change := range map[string]func(*rules.State){
		"on one node only":     func(s *rules.State) { s.Contacts = append(s.Contacts, &corev1.ConfigMap{}) },
		"has all its replicas": func(*rules.State) {},
		"new volumes wait":     func(s *rules.State) { s.OwnPods = nil },
		"has no keeper":        func(s *rules.State) { s.Nodes["n1"].Report.Keeper = false },
		"delete pod plugin-1":  func(s *rules.State) { s.Now = s.Now.AddDate(9, 11, 0) },
		"delete pod db-0":      func(s *rules.State) { s.Pods[0].Status.Conditions = nil },
		"disk is read-only":    func(s *rules.State) { s.Nodes["n1"].Report.Disk = health.DiskReadOnly },
		"gets no new volumes": func(s *rules.State) {
			s.Nodes["n1"].Report.Disks = []health.Disk{{Capacity: 60 << 30, Committed: 104 << 30}}
		},
		"Helm value overcommit":             fails(v1alpha1.ConditionPlacement, rules.ReasonOvercommitted),
		"bring it back":                     func(s *rules.State) { diagnosistest.Down(s, "n1"); s.Volumes = nil },
		"remora grow -n shop data-db-0 2Gi": fails(v1alpha1.ConditionFreeSpace, rules.ReasonAlmostFull),
		`"reclaim":"Retain"`:                fails(v1alpha1.ConditionOrphaned, "WorkloadGone"),
		"remora-keeper --prefix":            fails(v1alpha1.ConditionCopies, rules.ReasonStuck),
		"add nodes":                         fails(v1alpha1.ConditionCopies, rules.ReasonTooFew),
		`{"spec":{"replicas":3}}`:           pool("cloud.google.com/gke-nodepool", "a", 1),
		"cordoned node n1": func(s *rules.State) {
			s.Nodes["n1"].Object.Spec.Unschedulable = true
			s.Volumes[0].Status.Members = s.Volumes[0].Status.Members[:1]
		},
		"spot nodes": pool("karpenter.sh/capacity-type", "spot", 3),
	} {
		ready := corev1.PodStatus{Conditions: []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue}}}
		s := &rules.State{Now: time.Now(), Volumes: []*v1alpha1.VolumeObject{volumetest.Ready("db-0", "n1", "n2", "n3")},
			Nodes: diagnosistest.Healthy().Nodes,
			Contacts: []*corev1.ConfigMap{{Name: health.ContactName("n1"),
				Data: health.Contact{Authority: ca.Roots(), Pod: "plugin-1"}.Data()}},
			OwnPods: []*corev1.Pod{{Status: ready,
				Labels: map[string]string{"app.kubernetes.io/name": "remora-controller"}}},
			Pods: []*corev1.Pod{{Status: ready, Name: "db-0",
				OwnerReferences: []metav1.OwnerReference{{Kind: "StatefulSet", Controller: new(true)}}}}}
		change(s)
		found := Cluster(s, []corev1.Event{{InvolvedObject: corev1.ObjectReference{UID: "db-0"}}},
			func(*corev1.Pod, string) string { return "newer" })
		require.Len(t, found, 1, want)
		require.Contains(t, found[0].Text+found[0].Fix, want)
	}
}

func TestExamineColdData(t *testing.T) {
	const url = "https://s3.example/cold"
	for classURL, want := range map[string]finding.Level{url: finding.Fine, url + "/other": finding.Stops, "": finding.Stops} {
		cold, hot := volumetest.Ready("db-0", "n1"), volumetest.Ready("db-1", "n1")
		cold.Status.Cold = v1alpha1.ColdStatus{Class: "archive", Bucket: url}
		var class v1alpha1.VolumeClassSpec
		class.Bucket.URL = classURL
		e := &examination{State: &rules.State{Volumes: []*v1alpha1.VolumeObject{cold, hot},
			Classes: map[string]v1alpha1.VolumeClassSpec{"archive": class}}}
		e.coldData()
		require.Len(t, e.findings, 1)
		require.Equal(t, want, e.findings[0].Level)
		require.Contains(t, e.findings[0].Text, url)
	}
}

func TestExamineDiskTags(t *testing.T) {
	e := &examination{State: diagnosistest.Healthy()}
	e.Nodes["n1"].Report.Disks = []health.Disk{{ID: "a", Tags: []string{"nvme"}}}
	e.Classes = map[string]v1alpha1.VolumeClassSpec{
		"any":     {},
		"fast":    {ClusterPolicy: v1alpha1.ClusterPolicy{DiskTags: []string{"nvme"}}},
		"archive": {ClusterPolicy: v1alpha1.ClusterPolicy{DiskTags: []string{"hdd"}}},
	}
	e.diskTags()
	require.Len(t, e.findings, 1)
	require.Equal(t, "class archive", e.findings[0].About)
	require.Contains(t, e.findings[0].Text, "[hdd]")
}

func TestExamineSidecarImages(t *testing.T) {
	pod := func(name, image string, phase corev1.PodPhase) *corev1.Pod {
		return &corev1.Pod{Namespace: "shop", Name: name, Status: corev1.PodStatus{Phase: phase},
			Spec: corev1.PodSpec{InitContainers: []corev1.Container{{Name: "remora", Image: image}}}}
	}
	e := &examination{State: &rules.State{
		OwnPods: []*corev1.Pod{{Labels: map[string]string{"app.kubernetes.io/name": "remora-controller"},
			Spec:   corev1.PodSpec{Containers: []corev1.Container{{Image: "remora:new"}}},
			Status: corev1.PodStatus{Conditions: []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue}}}}},
		Pods: []*corev1.Pod{pod("db-2", "remora:old", corev1.PodRunning), pod("db-1", "remora:old", corev1.PodRunning),
			pod("db-0", "remora:new", corev1.PodRunning), pod("backup", "remora:old", corev1.PodSucceeded)}}}
	e.sidecarImages()
	require.Equal(t, []finding.Finding{{Level: finding.Fine, About: "sidecars",
		Text: "2 pod(s), such as shop/db-1, run remora:old instead of the controller's image"}}, e.findings)
}
