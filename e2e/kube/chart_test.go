//go:build kube

package kube

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/e2e/cluster/binaries"
)

// program returns the path of a program. One that is not in PATH is installed from conda-forge.
func (s *space) program(name, condaPackage string) string {
	s.t.Helper()
	if program, err := exec.LookPath(name); err == nil {
		return program
	}
	return s.condaProgram(name, condaPackage)
}

// condaProgram is like program, but ignores PATH, which may have an older release.
func (s *space) condaProgram(name, condaPackage string) string {
	s.t.Helper()
	prefix := filepath.Join(s.k.root, ".cache", name)
	program := filepath.Join(prefix, "bin", name)
	if _, err := os.Stat(program); err != nil {
		out, err := exec.Command("micromamba", "create", "-q", "-y", "-p", prefix, "-c", "conda-forge", condaPackage).CombinedOutput()
		require.NoError(s.t, err, "%s", out)
	}
	return program
}

func (s *space) helm(args ...string) {
	s.t.Helper()
	out, err := s.tryHelm(args...)
	require.NoError(s.t, err, "helm %v: %s", args, out)
}

func (s *space) tryHelm(args ...string) (string, error) {
	require.NoError(s.t, exclusive("helm"))
	cmd := exec.Command(s.program("helm", "kubernetes-helm"), append(args, "--kubeconfig", s.k.config, "-n", "remora-system")...)
	cmd.Dir = s.k.root
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// configure gives the node plugin, the keeper and the controller the chart's values in a YAML document,
// until the test ends.
func (s *space) configure(values string) {
	s.t.Helper()
	dir := s.t.TempDir()
	values += fmt.Sprintf("\nimage: %s\ncontrollerArgs: [--lost-after=%v, --failover-every=5s, --garbage-after=5s]", *remoraName, lostAfter)
	if !strings.Contains(values, "overcommit:") {
		values += fmt.Sprint("\novercommit: ", overcommit)
	}
	require.NoError(s.t, os.WriteFile(filepath.Join(dir, "values.yaml"), []byte(values), 0o644))
	s.helm("template", "remora", "manifests/chart", "--kube-version", binaries.Version, "-f", filepath.Join(dir, "values.yaml"),
		"--output-dir", dir)
	s.t.Cleanup(func() { require.NoError(s.t, s.k.install(context.WithoutCancel(s.t.Context()), "self-signed")) })
	args := []string{"apply", "--server-side", "--force-conflicts"}
	for _, name := range []string{"node", "keeper", "controller"} {
		args = append(args, "-f", filepath.Join(dir, "remora", "templates", name+".yaml"))
	}
	s.system(args...)
	require.NoError(s.t, s.k.rolledOut(s.t.Context()))
	s.awaitOldPods()
}

// TestUpgradeFromReleasedChart upgrades the chart of the last release under load, and rolls it back.
// Each version's controller must also be able to take a snapshot with the other version's sidecar.
func TestUpgradeFromReleasedChart(t *testing.T) {
	if !here.own {
		t.Skip("reinstalls Remora and loads images, which needs the cluster of `make cluster`")
	}
	const image, chart, releasedChart = "remora:released", "manifests/chart", "bin/e2e-released/tree/manifests/chart"
	s := newSpace(t)
	s.helm("lint", "--strict", "--kube-version", binaries.Version, chart)
	s.loadReleased(lastRelease, image)
	s.system("delete", "crd", "volumes.remora.dev") // first, because the controller removes the finalizers
	s.system("delete", "-k", filepath.Join(s.k.root, "bin", "e2e-kustomize"), "--ignore-not-found")
	t.Cleanup(func() {
		s.helm("uninstall", "remora", "--wait")
		require.NoError(t, s.k.install(context.WithoutCancel(t.Context()), "self-signed"))
	})
	s.helm("install", "remora", releasedChart, "--create-namespace", "--set", "image="+image)
	require.NoError(t, s.k.rolledOut(t.Context()))
	s.backedClass(newBackup(t), "")
	s.applyBacked(statefulSet("db", 1, writerContainer("data", "-pause", "20ms"), shell("sqlite", "data", sqliteScript)), s.name, "")
	s.kubectl("label", "namespace", s.name, "--overwrite", "pod-security.kubernetes.io/enforce=privileged")
	s.apply(strings.Replace(statefulSet("host", 1, writerContainer("data", "-pause", "20ms")),
		"containers:", "hostNetwork: true, containers:", 1))
	s.waitForWrites(s.ready("host-0"))
	hostReplicas := new(s.object("data-host-0").Volume()).DesiredReplicas()
	s.class(s.name+"-unset", "{}")
	s.apply(withClass(statefulSet("unset", 1, writerContainer("data", "-pause", "20ms")), s.name+"-unset"))
	s.apply(strings.Replace(statefulSet("huge", 1, writerContainer("data", "-pause", "20ms")), "size: 8Gi", "size: 100Ti", 1))
	others := []*corev1.Pod{s.ready("unset-0"), s.ready("huge-0")}
	first := s.ready("db-0")
	require.Equal(t, image, first.Spec.InitContainers[0].Image)
	undisturbed := func(step string) {
		require.NoError(t, s.k.rolledOut(t.Context()))
		s.awaitOldPods()
		s.inSync("data-db-0", 3)
		s.mustRemora("snapshot", "create", step, "-l", "app=db")
		s.snapshotIn(step, v1alpha1.SnapshotStored)
		p := s.ready("db-0")
		s.waitForWrites(p)
		require.Equal(t, first.UID, p.UID)
		require.Zero(t, restarts(p, "writer")+restarts(p, "sqlite"), "%s: an application saw an error", step)
	}

	s.system("apply", "--server-side", "--force-conflicts", "-f", filepath.Join(s.k.root, chart, "crds"))
	s.helm("upgrade", "remora", chart, "--reuse-values", "--set", "image="+*remoraName)
	undisturbed("upgraded")

	// The new defaults change no existing volume, and an overcommitted cluster keeps starting its pods.
	for _, p := range others {
		s.waitForWrites(p)
		require.Equal(t, p.UID, s.pod(p.Name).UID)
		require.Zero(t, restarts(s.pod(p.Name), "writer"))
		s.successor(p.Name, *remoraName)
	}
	require.Equal(t, 1, new(s.object("data-unset-0").Volume()).DesiredReplicas())
	s.apply(statefulSet("new", 1, idleContainer()))
	s.awaitEvent("new-0", "NoSuitableDisk", "overcommit")
	s.kubectl("delete", "statefulset", "new", "huge", "--cascade=foreground")

	// Older releases gave a hostNetwork pod one replica. The volume keeps its count until it is changed.
	s.successor("host-0", *remoraName)
	require.Equal(t, hostReplicas, new(s.object("data-host-0").Volume()).DesiredReplicas())
	s.kubectl("patch", "volumes.remora.dev", "data-host-0", "--type=merge", "-p", `{"spec":{"replicas":3}}`)
	s.inSync("data-host-0", 3)
	s.kubectl("delete", "statefulset", "host", "--cascade=foreground")

	s.kubectl("set", "image", "pod/db-0", "remora="+*remoraName)
	s.until("the current version's sidecar", func() bool { return restarts(s.pod("db-0"), "remora") > 0 })
	s.helm("rollback", "remora")
	undisturbed("rolled-back")
	s.requireSameReplicas("data-db-0")
	s.successor("unset-0", image) // an older plugin cannot adopt a mount of type fuseblk
}
