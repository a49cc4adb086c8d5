//go:build kube

package kube

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/e2e/supervisor"
)

// lastRelease is the commit from which a rolling upgrade is supported.
const lastRelease = "fb41f930"

// TestUpgradeFromReleased follows docs/operate/upgrade.md from the released version to the current
// version and back, with a volume in use. The applications must see no error, and each pod must
// find its predecessor's data.
func TestUpgradeFromReleased(t *testing.T) {
	const image = releasedImage
	s, install := newReleasedSpace(t)
	install()
	s.apply(statefulSet("db", 1, writerContainer("data"), shell("sqlite", "data", sqliteScript)))
	s.apply(statefulSet("remounted", 1, writerContainer("data", "-pause", "20ms")))
	require.Equal(t, image, s.ready("db-0").Spec.InitContainers[0].Image)
	undisturbed := func(after string) {
		t.Helper()
		p := s.ready("db-0")
		s.served("db-0")
		require.Zero(t, restarts(p, "writer"), "%s: the writer saw an error", after)
		require.Zero(t, restarts(p, "sqlite"), "%s: SQLite saw an error", after)
	}
	s.waitForResume("db-0")
	s.waitForWrites(s.ready("remounted-0"))

	require.NoError(t, s.k.install(t.Context(), "self-signed"))
	undisturbed("webhook and node plugin are upgraded")
	s.restartSidecar("db-0")
	undisturbed("the old sidecar is killed beside the new plugin")
	before := restarts(s.pod("db-0"), "remora")
	s.kubectl("patch", "pod", "db-0", "--type=json", "-p", fmt.Sprintf(`[{"op": "replace", "path": "/spec/initContainers/0/image", "value": %q}]`, *remoraName))
	s.until("the current version's sidecar", func() bool { return restarts(s.pod("db-0"), "remora") > before })
	undisturbed("the sidecar is upgraded")
	s.restartSidecar("db-0")
	undisturbed("the new sidecar is killed")
	s.successor("remounted-0", *remoraName)

	install()
	undisturbed("webhook and node plugin are downgraded")
	s.successor("db-0", image)
	s.successor("remounted-0", image) // an older plugin cannot adopt a mount of type fuseblk
}

const releasedImage = "remora:released"

// newReleasedSpace returns a namespace, and a function that installs the last release. The current
// version is installed again when the test ends.
func newReleasedSpace(t *testing.T) (_ *space, install func()) {
	if *installed || *offline || !here.own {
		t.Skip("reinstalls Remora and loads images, which needs the cluster of `make cluster`")
	}
	s := newSpace(t)
	s.loadReleased(lastRelease, releasedImage)
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
		defer cancel()
		require.NoError(t, s.k.install(ctx, "self-signed"))
	})
	return s, func() {
		t.Helper()
		s.kubectl("delete", "validatingadmissionpolicybinding", "volume-grants.remora.dev", "--ignore-not-found") // as the manual's rollback does
		require.NoError(t, s.k.installFrom(t.Context(), filepath.Join("bin", "e2e-released"),
			filepath.Join("tree", "manifests", "overlays", "self-signed"), releasedImage))
	}
}

// TestUpgradeDuringRestore lets the last release begin a clone and a restore. Both must finish their downloads after
// the upgrade.
func TestUpgradeDuringRestore(t *testing.T) {
	s, install := newReleasedSpace(t)
	b := newBackup(t)
	install()
	s.backedClass(b, "keepFor: 0s,")
	class := s.storageClass("backed", "volumeBindingMode: WaitForFirstConsumer, parameters: {class: "+s.name+"}")
	s.apply(claim("source", class, "1Gi"))
	s.mount("source")
	sum := s.writeRandom("source", "/data/file", 192)
	s.mustRemora("snapshot", "create", "source", "--name", "monday")
	b.limitRate(512 << 10)
	s.apply(fromClaim(claim("clone", class, "1Gi"), "source"))
	require.Equal(t, releasedImage, s.mount("clone").Spec.InitContainers[0].Image)
	s.inPod("clone", "echo new >/data/new; sync /data/new")
	s.mustRemora("restore", "source@monday", "--to", "restored")
	require.Equal(t, releasedImage, s.mount("restored").Spec.InitContainers[0].Image)

	require.NoError(t, s.k.install(t.Context(), "self-signed"))
	require.NotNil(t, s.download(s.bound("clone")), "the old sidecar is still downloading")
	for _, name := range []string{"clone", "restored"} {
		s.kubectl("delete", "pod", name)
		require.Equal(t, *remoraName, s.mount(name).Spec.InitContainers[0].Image)
		s.inSync(s.bound(name), 3)
		require.NotNil(t, s.download(s.bound(name)), "the replicas of %s vote during the download", name)
	}
	b.limitRate(0)
	for _, name := range []string{"clone", "restored"} {
		require.Equal(t, sum, s.readDirect(name, "/data/file"))
		s.awaitIndependence(s.bound(name))
		s.requireSameReplicas(s.bound(name))
	}
	require.Equal(t, "new\n", s.inPod("clone", "cat /data/new"))
	s.mustRemora("snapshot", "delete", "monday") // no pin is left
}

// successor deletes a pod, and checks that the replacement pod has the given sidecar image and
// finds the volume's data.
func (s *space) successor(name, image string) {
	s.t.Helper()
	uid := s.pod(name).UID
	s.kubectl("delete", "pod", name)
	s.until("the next pod", func() bool { p := s.pod(name); return p != nil && p.UID != uid })
	require.Equal(s.t, image, s.ready(name).Spec.InitContainers[0].Image)
	require.Positive(s.t, s.waitForResume(name))
}

// loadReleased extracts the released commit into bin/e2e-released/tree, builds its image unless it
// is cached, and loads the image on the nodes.
func (s *space) loadReleased(commit, image string) {
	s.t.Helper()
	release, err := supervisor.FindRelease(s.t.Context(), commit)
	require.NoError(s.t, err)
	tree := filepath.Join(s.k.root, "bin", "e2e-released", "tree")
	require.NoError(s.t, os.RemoveAll(tree))
	require.NoError(s.t, os.MkdirAll(tree, 0o755))
	require.NoError(s.t, release.Extract(s.t.Context(), tree))
	cache := filepath.Join(s.k.root, ".cache") // has the Debian packages of the image
	require.NoError(s.t, errors.Join(os.MkdirAll(cache, 0o755), os.Symlink(cache, filepath.Join(tree, ".cache"))))
	archive, err := release.Cached(url.QueryEscape(image)+".tar", func(path string) error {
		cmd := exec.CommandContext(s.t.Context(), "go", "run", "./hack/image/build", "-name", image, "-arch", runtime.GOARCH, "-o", path)
		cmd.Dir = tree
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
	require.NoError(s.t, err)
	require.NoError(s.t, s.k.cluster(s.t.Context(), "load", archive))
}
