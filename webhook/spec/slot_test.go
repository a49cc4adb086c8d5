package spec

import (
	"context"
	"encoding/json"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// server is a fake API server that maps paths to JSON responses.
type server map[string]string

func (s server) Read(_ context.Context, path string, into any) (bool, error) {
	text, ok := s[path]
	if text == "unavailable" {
		return false, errors.New("unavailable")
	}
	if !ok {
		return false, nil
	}
	return true, json.Unmarshal([]byte(text), into)
}

func by(apiVersion, kind, name string) string {
	return `{"ownerReferences":[{"apiVersion":"` + apiVersion + `","kind":"` + kind + `","name":"` + name + `","controller":true}]}`
}

const inShop = "/namespaces/shop/"

// cluster returns a fake API server with one workload of each kind.
func cluster() server {
	return server{
		"/apis/apps/v1" + inShop + "replicasets/web-5d4f":                    `{"metadata":` + by("apps/v1", "Deployment", "web") + `,"spec":{"replicas":1}}`,
		"/apis/apps/v1" + inShop + "deployments/web":                         `{"spec":{"replicas":3}}`,
		"/apis/apps/v1" + inShop + "replicasets/alone":                       `{"spec":{"replicas":2}}`,
		"/apis/apps/v1" + inShop + "replicasets/shop-7b9c5d8f4":              `{"metadata":` + by("argoproj.io/v1alpha1", "Rollout", "shop") + `,"spec":{"replicas":1}}`,
		"/apis/argoproj.io/v1alpha1":                                         `{"resources":[{"name":"rollouts","kind":"Rollout"},{"name":"rollouts/scale","kind":"Scale"},{"name":"workflows","kind":"Workflow"}]}`,
		"/apis/argoproj.io/v1alpha1" + inShop + "rollouts/shop/scale":        `{"spec":{"replicas":4}}`,
		"/apis/apps/v1" + inShop + "replicasets/odd-7b9c5d8f4":               `{"metadata":` + by("example.com/v1", "Odd", "odd") + `,"spec":{"replicas":2}}`,
		"/apis/example.com/v1":                                               `{"resources":[{"name":"odds","kind":"Odd"},{"name":"odds/status","kind":"Odd"}]}`,
		"/api/v1" + inShop + "replicationcontrollers/old":                    `{"spec":{"replicas":2}}`,
		"/api/v1" + inShop + "replicationcontrollers/dc-2":                   `{"metadata":` + by("apps.openshift.io/v1", "DeploymentConfig", "dc") + `}`,
		"/apis/apps.openshift.io/v1":                                         `{"resources":[{"name":"deploymentconfigs","kind":"DeploymentConfig"},{"name":"deploymentconfigs/scale","kind":"Scale"}]}`,
		"/apis/apps.openshift.io/v1" + inShop + "deploymentconfigs/dc/scale": `{"spec":{"replicas":2}}`,
		"/apis/apps.kruise.io/v1alpha1":                                      `{"resources":[{"name":"clonesets","kind":"CloneSet"},{"name":"clonesets/scale","kind":"Scale"},{"name":"daemonsets","kind":"DaemonSet"}]}`,
		"/apis/apps.kruise.io/v1alpha1" + inShop + "clonesets/clone/scale":   `{"spec":{"replicas":5}}`,
		"/apis/batch/v1" + inShop + "jobs/load":                              `{"spec":{"parallelism":2}}`,
		"/apis/batch/v1" + inShop + "jobs/nightly-123":                       `{"metadata":` + by("batch/v1", "CronJob", "nightly") + `}`,
		"/apis/kubevirt.io/v1":                                               `{"resources":[{"name":"virtualmachineinstances","kind":"VirtualMachineInstance"}]}`,
		"/apis/remora.dev/v1alpha1" + inShop + "volumes":                     `{}`,
		"/apis/apps/v1" + inShop + "replicasets/unavailable":                 "unavailable",
	}
}

// newPod returns a pod with the given controller. An empty generate means that the pod has a fixed
// name.
func newPod(name, generate, apiVersion, kind, owner string, more ...func(*corev1.Pod)) *corev1.Pod {
	p := &corev1.Pod{Namespace: "shop", Name: name, GenerateName: generate}
	if kind != "" {
		yes := true
		p.OwnerReferences = []metav1.OwnerReference{{Kind: "Node", Name: "not-the-controller"}, {APIVersion: apiVersion, Kind: kind, Name: owner, Controller: &yes}}
	}
	for _, m := range more {
		m(p)
	}
	return p
}

// TestSlots checks that a pod gets the same slot as the pod that it replaces, for every kind of
// controller, both before and after its name is generated.
func TestSlots(t *testing.T) {
	label := func(key, value string) func(*corev1.Pod) {
		return func(p *corev1.Pod) { p.Labels = map[string]string{key: value} }
	}
	hash := label("pod-template-hash", "5d4f")
	index := func(p *corev1.Pod) {
		p.Annotations = map[string]string{"batch.kubernetes.io/job-completion-index": "3"}
	}
	node := func(p *corev1.Pod) { p.Spec.NodeName = "n1" }
	const argo, kruise = "argoproj.io/v1alpha1", "apps.kruise.io/v1alpha1"
	for _, c := range []struct {
		pod            *corev1.Pod
		workload, name string
		replicas       int // expected pod count; 0 skips the check
	}{
		{newPod("p", "", "", "", ""), "p", "p", 0},
		{newPod("", "p-", "", "", ""), "", "", 0},
		{newPod("db-0", "db-", "apps/v1", "StatefulSet", "db"), "db", "db-0", 0},
		{newPod("", "web-5d4f-", "apps/v1", "ReplicaSet", "web-5d4f", hash), "web", "", 3},
		{newPod("", "alone-", "apps/v1", "ReplicaSet", "alone", hash), "alone", "", 2},
		{newPod("", "web-5d4f-", "apps/v1", "ReplicaSet", "web-5d4f"), "web", "", 3},
		{newPod("", "shop-7b9c5d8f4-", "apps/v1", "ReplicaSet", "shop-7b9c5d8f4", label("rollouts-pod-template-hash", "7b9c5d8f4")), "shop", "", 4},
		{newPod("odd-7b9c5d8f4-x7k2p", "odd-7b9c5d8f4-", "apps/v1", "ReplicaSet", "odd-7b9c5d8f4"), "odd", "", 2},
		{newPod("", "old-", "v1", "ReplicationController", "old"), "old", "", 2},
		{newPod("", "dc-2-", "v1", "ReplicationController", "dc-2"), "dc", "", 2},
		{newPod("", "load-", "batch/v1", "Job", "load"), "load", "", 2},
		{newPod("", "nightly-123-", "batch/v1", "Job", "nightly-123"), "nightly", "", 1},
		{newPod("", "load-3-", "batch/v1", "Job", "load", index), "load", "load-3", 0},
		{newPod("", "agent-", "apps/v1", "DaemonSet", "agent"), "", "", 0},
		{newPod("", "agent-", "apps/v1", "DaemonSet", "agent", node), "agent", "agent-n1", 0},
		{newPod("agent-x7k2p", "agent-", kruise, "DaemonSet", "agent", node), "agent", "agent-n1", 0},
		{newPod("x-1", "x-", kruise, "StatefulSet", "x"), "x-1", "x-1", 0},
		{newPod("pg-1", "", "postgresql.cnpg.io/v1", "Cluster", "pg"), "pg-1", "pg-1", 0},
		{newPod("hello-main-2166136261", "", argo, "Workflow", "hello"), "hello-main-2166136261", "hello-main-2166136261", 0},
		{newPod("build-pod", "", "tekton.dev/v1", "TaskRun", "build"), "build-pod", "build-pod", 0},
		{newPod("clone-x7k2p", "clone-", kruise, "CloneSet", "clone"), "clone", "", 5},
		{newPod("", "clone-", kruise, "CloneSet", "clone"), "clone", "", 5},
		{newPod("clone-x7k2p", "clone-", "", "", "", func(p *corev1.Pod) {
			p.OwnerReferences = []metav1.OwnerReference{{APIVersion: kruise, Kind: "CloneSet", Name: "clone"}}
		}), "clone", "", 5},
	} {
		o := Owners{cluster()}
		s, err := o.Slot(t.Context(), c.pod, []string{"data"})
		require.NoError(t, err, c.pod)
		require.Equal(t, []string{c.workload, c.name}, []string{s.Workload, s.Name}, c.pod)
		if c.replicas > 0 {
			n, err := o.Replicas(t.Context(), "shop", s)
			require.NoError(t, err, c.pod)
			require.Equal(t, c.replicas, n, c.pod)
		}
	}
}

// TestNoSlot checks that a pod without a stable identity is rejected with a suggested fix, and that
// a failure to read the owner is returned as an error.
func TestNoSlot(t *testing.T) {
	two := func(p *corev1.Pod) {
		p.OwnerReferences = []metav1.OwnerReference{{Kind: "A", Name: "a"}, {Kind: "B", Name: "b"}}
	}
	for want, pod := range map[string]*corev1.Pod{
		`metadata.ownerReferences: "VirtualMachineInstance/vm": gives each pod a new name`: newPod("virt-launcher-vm-x7k2p", "virt-launcher-vm-", "kubevirt.io/v1", "VirtualMachineInstance", "vm"),
		`metadata.ownerReferences: "Runner/r": gives each pod a new name`:                  newPod("", "r-", "ci.example/v1", "Runner", "r"),
		`metadata.ownerReferences: "A/a, B/b": lists several owners`:                       newPod("", "x-", "", "", "", two),
		`"hello-00002": belongs to a Knative Service`: newPod("", "hello-00002-deployment-", "apps/v1", "ReplicaSet", "hello-00002-deployment-5d4f", func(p *corev1.Pod) {
			p.Labels = map[string]string{"serving.knative.dev/revision": "hello-00002", "pod-template-hash": "5d4f"}
		}),
	} {
		_, err := Owners{cluster()}.Slot(t.Context(), pod, []string{"data"})
		var problem Problem
		require.ErrorAs(t, err, &problem)
		require.Contains(t, problem.String(), want)
		require.NotEmpty(t, problem.Allowed)
		require.NotEmpty(t, problem.Fix)
	}
	_, err := Owners{cluster()}.Slot(t.Context(), newPod("", "gone-", "apps/v1", "ReplicaSet", "gone"), nil)
	require.ErrorIs(t, err, ErrOwnerGone)
	_, err = Owners{cluster()}.Slot(t.Context(), newPod("", "unavailable-", "apps/v1", "ReplicaSet", "unavailable"), nil)
	require.EqualError(t, err, "unavailable")
}

// TestVolumesOfARevision checks that Volumes named after a workload revision are reused by later
// revisions, and that an ambiguous choice is an error.
func TestVolumesOfARevision(t *testing.T) {
	for _, c := range []struct {
		objects []string
		want    string
	}{
		{nil, "web"},
		{[]string{"data-web-0", "data-web-7b9c5d8f4-0"}, "web"},
		{[]string{"data-web-7b9c5d8f4-0", "data-web-7b9c5d8f4-1", "logs-web-666666-0"}, "web-7b9c5d8f4"},
		{[]string{"data-web-7b9c5d8f4-0", "data-web-bbbbbb-0"}, "web-bbbbbb"}, // the current revision wins
		{[]string{"data-web-static-0", "data-web-db-0", "data-webb-0", "data-web-bbbbbb", "data-other-0"}, "web"},
		{[]string{"data-web-7b9c5d8f4-0", "data-web-cccccc-0"}, ""},
	} {
		have, err := baseOf("web", "web-bbbbbb", []string{"data"}, c.objects)
		require.Equal(t, c.want, have, c.objects)
		if c.want == "" {
			require.ErrorContains(t, err, "several earlier revisions left volumes (data-web-7b9c5d8f4-0, data-web-cccccc-0)")
			continue
		}
		require.NoError(t, err)
	}
}

func TestSlotIndex(t *testing.T) {
	s := Slot{Workload: "web"}
	require.Equal(t, "data-web-0", s.Volume("data", "web-0"))
	for object, want := range map[string]int{"data-web-0": 0, "data-web-12": 12, "data-web-01": -1, "data-web-": -1, "data-web-x": -1, "data-web-+1": -1, "data-webs-1": -1, "logs-web-1": -1, "data-web-99999999999999999999": -1} {
		n, ok := s.Index("data", object)
		require.Equal(t, want >= 0, ok, object)
		if ok {
			require.Equal(t, want, n, object)
		}
	}
}
