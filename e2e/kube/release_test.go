//go:build kube && release

package kube

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// publication is a release whose image and chart are in the cluster's registry.
type publication struct {
	files, repository string
}

// TestRelease publishes the files of `make release`. It then follows the manual in a directory outside
// the checkout, with only those files, kubectl, Helm and the system's own programs.
func TestRelease(t *testing.T) {
	p := publish(newSpace(t))
	t.Run("Quickstart", p.testQuickstart)
	t.Run("Upgrade", p.testUpgrade)
}

func certificateFile() string {
	return "SSL_CERT_FILE=" + filepath.Join(here.stateDir, "pki", "ca.crt")
}

func publish(s *space) publication {
	s.clusterCommand("registry")
	p := publication{files: filepath.Join(s.k.root, "bin", "release"), repository: s.k.variant.Network().Registry() + "/storage/remora"}
	for _, args := range [][]string{
		{"make", "release", "ARCH=" + runtime.GOARCH, "REPOSITORY=" + p.repository},
		{"env", certificateFile(), "hack/scripts/publish", p.files, p.repository},
	} {
		cmd := exec.CommandContext(s.t.Context(), args[0], args[1:]...)
		cmd.Dir = s.k.root
		cmd.Env = append(os.Environ(), "PATH="+os.Getenv("PATH")+":"+filepath.Dir(s.program("helm", "kubernetes-helm")))
		out, err := cmd.CombinedOutput()
		require.NoError(s.t, err, "%s", out)
	}
	return p
}

// download gives the operator a directory with the release's files, and a shell without Go.
func (p publication) download(u *operator) terminal {
	t, tools := u.t, u.t.TempDir()
	require.NoError(t, os.CopyFS(u.dir, os.DirFS(p.files)))
	require.NoError(t, os.Symlink(u.k.kubectl, filepath.Join(tools, "kubectl")))
	require.NoError(t, os.Symlink(u.program("helm", "kubernetes-helm"), filepath.Join(tools, "helm")))
	u.env = append(u.env, "PATH="+tools+":/usr/bin:/usr/sbin", "REPOSITORY="+p.repository, certificateFile())
	u.examples = append(u.examples, "linux-amd64", "linux-"+runtime.GOARCH, "bin/cluster", filepath.Join(u.k.root, "bin", "cluster"))
	check := exec.CommandContext(t.Context(), "bash", "-c", "! command -v go kubectl-remora")
	check.Env = u.env
	out, err := check.Output()
	require.NoError(t, err, "the shell finds %s", out)

	sh := terminal{filepath.Join(t.TempDir(), "variables")}
	sh.run(u.step("From a release", "sha256sum"))
	sh.run(u.step("From a release", "mkdir"))
	sh.run(u.step("From a release", "-C bin"))
	sh.run(u.step("From a release", "-C manifests"))
	sh.run(u.step("From a release", "-C examples"))
	sh.run(u.step("From a release", "ln -s"))
	sh.run(u.step("From a release", "IMAGE="))
	return sh
}

func (p publication) testQuickstart(t *testing.T) {
	u := withoutRemora(t)
	u.continueQuickstart(p.download(u))
	u.requireImage(p.repository + ":0.3.0")
}

// testUpgrade upgrades the components and all sidecars of the previous release, while applications write to
// every kind of volume. Their clients report any I/O error or lost write.
func (p publication) testUpgrade(t *testing.T) {
	u, image := withoutRemora(t), p.repository+":0.3.0"
	u.loadReleased(lastRelease, releasedImage)
	u.helm("install", "remora", "bin/e2e-released/tree/manifests/chart", "--create-namespace", "--wait",
		"--set", "image="+releasedImage, "--set", "localBucket.enabled=true")
	c := newChaos(t, "")
	c.writeEvery = 100 * time.Millisecond
	c.startEveryKind()
	before := map[*workload]*corev1.Pod{}
	for _, w := range c.workloads {
		before[w] = c.podOf(w)
		require.Equal(t, releasedImage, before[w].Spec.InitContainers[0].Image)
	}

	sh := p.download(u)
	require.NoError(t, os.WriteFile(filepath.Join(u.dir, "values.yaml"), []byte("localBucket: {enabled: true}"), 0o644))
	sh.run(u.step("1. Upgrade the CRDs and system components", "helm show crds"))
	sh.run(u.step("1. Upgrade the CRDs and system components", "helm upgrade"))
	sh.run(u.step("1. Upgrade the CRDs and system components", "rollout status"))
	u.requireImage(image)
	c.verify(c.workloads...)
	c.awaitRedundancy()

	sh.run(u.step("2. Upgrade sidecars", "SIDECAR_IMAGE="))
	for _, w := range c.workloads {
		c.await("the new sidecar of "+w.String(), func() bool {
			now := c.podOf(w)
			return now != nil && now.Spec.InitContainers[0].Image == image && restarts(now, "remora") > restarts(before[w], "remora")
		})
	}
	sh.run(u.step("2. Upgrade sidecars", "SIDECAR_IMAGE-"))
	c.verify(c.workloads...)
	for w, old := range before {
		require.Equal(t, old.UID, c.podOf(w).UID, w.String())
		require.Zero(t, restarts(c.podOf(w), "app"), w.String())
		c.mustRemora("snapshot", "create", w.volume, "--name", w.name)
		c.snapshotIn(w.name, v1alpha1.SnapshotStored)
		c.mustRemora("snapshot", "delete", w.name)
	}
	sh.run(u.step("1. Install Remora", "PATH"))
	sh.run(u.step("2. Check the installation", "doctor"))
	c.report()
	c.finish()
}
