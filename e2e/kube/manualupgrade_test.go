//go:build kube

package kube

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
)

// nextImage is the second name of the image under test. It stands for the pages' new version.
func nextImage() string { return *remoraName + "-next" }

// requireImage checks that all of Remora's workloads have an image, and waits until the guards have it.
func (u *operator) requireImage(image string) {
	u.t.Helper()
	images := u.kubectl("-n", "remora-system", "get", "deployment,daemonset", "-o", "jsonpath={..containers[0].image}")
	require.Equal(u.t, []string{image, image, image, image}, strings.Fields(images))
	u.until("guards with the image "+image, func() bool {
		images := u.kubectl("-n", "remora-system", "get", "pods", "-l", "app.kubernetes.io/name=remora-guard",
			"-o", "jsonpath={..containers[0].image}")
		return strings.TrimSpace(strings.ReplaceAll(images+" ", image+" ", "")) == ""
	})
}

// requireUndisturbed checks that a pod is still writing, and has seen no error.
func (u *operator) requireUndisturbed(p *corev1.Pod) {
	u.t.Helper()
	u.waitForWrites(p)
	require.Equal(u.t, p.UID, u.ready(p.Name).UID)
	require.Zero(u.t, restarts(u.pod(p.Name), "writer"))
}

// TestManualKustomizeUpgrade upgrades the components with Kustomize, and the sidecars in all three ways.
func TestManualKustomizeUpgrade(t *testing.T) {
	u := newOperator(newFaultySpace(t))
	u.env = append(u.env, "IMAGE="+nextImage())
	u.apply(database(2))
	first, second := u.ready("db-0"), u.ready("db-1")
	u.inSync("data-db-1", 3)
	u.reinstallAfterTest()

	u.useKustomization(nextImage())
	u.step("1. Upgrade the CRDs and system components", "-k .").run()
	u.step("1. Upgrade the CRDs and system components", "rollout status").run()
	u.requireImage(nextImage())
	doctor := u.step("1. Upgrade the CRDs and system components", "doctor")
	u.until("doctor to count the old sidecars", func() bool {
		out, err := doctor.try()
		return err == nil && strings.Contains(out, "2 pod(s), such as "+u.name+"/db-0, run "+*remoraName+" instead")
	})

	upgraded := func(p *corev1.Pod) {
		u.until("the new sidecar of "+p.Name, func() bool { return restarts(u.pod(p.Name), "remora") > 0 })
		require.Equal(t, nextImage(), u.pod(p.Name).Spec.InitContainers[0].Image)
		u.requireUndisturbed(p)
	}
	u.step("2. Upgrade sidecars", "kubectl set image").run()
	upgraded(first)
	u.step("2. Upgrade sidecars", "SIDECAR_IMAGE=").run()
	upgraded(second)
	u.step("2. Upgrade sidecars", "SIDECAR_IMAGE-").run()
	u.step("2. Upgrade sidecars", "rollout restart").run()
	require.Equal(t, nextImage(), u.podAfter(first).Spec.InitContainers[0].Image)
	require.Positive(t, u.waitForResume("db-0"))
}

// useChart puts the chart and its values into the working directory. moreRules are appended to the
// last ClusterRole of rbac-users.yaml.
func (u *operator) useChart(image, moreRules string) {
	chart := filepath.Join(u.t.TempDir(), "chart")
	require.NoError(u.t, os.CopyFS(chart, os.DirFS(filepath.Join(u.k.root, "manifests", "chart"))))
	roles := filepath.Join(chart, "templates", "rbac-users.yaml")
	text, err := os.ReadFile(roles)
	require.NoError(u.t, err)
	require.NoError(u.t, os.WriteFile(roles, append(text, moreRules...), 0o644))
	u.helm("package", chart, "--version", "0.3.0", "--destination", u.dir)
	values := fmt.Sprintf("image: %s\ncontrollerArgs: [--lost-after=%v]\n", image, lostAfter)
	require.NoError(u.t, os.WriteFile(filepath.Join(u.dir, "values.yaml"), []byte(values), 0o644))
}

// TestManualHelm switches from the manifests to Helm under load, upgrades, rolls back and uninstalls.
// The upgrade changes workloads and a role, because Helm must be the only manager of every object.
func TestManualHelm(t *testing.T) {
	u := newOperator(newFaultySpace(t))
	helmDir := filepath.Dir(u.program("helm", "kubernetes-helm"))
	u.env = append(u.env, u.env[len(u.env)-1]+":"+helmDir) // the last variable is PATH
	p := u.startDatabase()
	u.reinstallAfterTest()
	u.useKustomization(*remoraName)
	u.useChart(*remoraName, "")

	u.step("Switch from manifests to Helm", "managedFields").run()
	u.step("Switch from manifests to Helm", "delete").run()
	u.step("Switch from manifests to Helm", "helm install").run()
	require.NoError(t, u.k.rolledOut(t.Context()))
	u.requireUndisturbed(p)

	u.useChart(nextImage(), "- {nonResourceURLs: [/version], verbs: [get]}\n")
	u.step("1. Upgrade the CRDs and system components", "helm show crds").run()
	u.step("1. Upgrade the CRDs and system components", "helm upgrade").run()
	u.step("1. Upgrade the CRDs and system components", "rollout status").run()
	u.requireImage(nextImage())
	u.requireUndisturbed(p)

	u.step("Roll back", "helm rollback").run()
	u.step("Roll back", "rollout status").run()
	u.step("Roll back", "rollout restart").run()
	u.requireImage(*remoraName)
	require.Equal(t, *remoraName, u.podAfter(p).Spec.InitContainers[0].Image)
	require.Positive(t, u.waitForResume("db-0"))

	u.stopDatabase()
	u.step("Uninstall and reinstall", "helm uninstall").run()
	require.NoError(t, u.k.install(t.Context(), "self-signed"))
	u.startAgain()
}
