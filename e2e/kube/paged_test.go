//go:build kube

package kube

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"
)

// installWithSmallManifests installs an image that pages a manifest with more than about four packs, until
// the test ends.
func (s *space) installWithSmallManifests() {
	t, image, archive := s.t, *remoraName+"-paged", filepath.Join(s.t.TempDir(), "image.tar")
	build := exec.CommandContext(t.Context(), "go", "run", "./hack/image/build", "-name", image, "-arch", runtime.GOARCH,
		"-ldflags", "-X main.inlineManifestBytes=1200", "-o", archive)
	build.Dir = s.k.root
	out, err := build.CombinedOutput()
	require.NoError(t, err, string(out))
	require.NoError(t, s.k.cluster(t.Context(), "load", archive))
	t.Cleanup(func() { require.NoError(t, s.k.install(context.WithoutCancel(t.Context()), "self-signed")) })
	require.NoError(t, s.k.installFrom(t.Context(), filepath.Join("bin", "e2e-kustomize"),
		filepath.Join("..", "..", "manifests", "overlays", "self-signed"), image))
}

// TestPagedVolume lets a claim with cold data outgrow manifests of version 1. It must then survive a lost
// node and a lost catalog, and be cloned, restored and reverted across the two formats.
func TestPagedVolume(t *testing.T) {
	startSnapshotController(t)
	outer := newFaultySpace(t)
	outer.installWithSmallManifests()
	b := newBackup(t)
	outer.backedClass(b, "keepFor: 0s, evictAbove: 16Mi,")
	s := outer.neighbor("app")
	class := s.immediate("now", "")
	s.apply(tolerateNodeLoss(claimedStatefulSet("db", class, "1Gi", idleContainer())))
	const source = "data-db-0"
	p, volume := s.ready("db-0"), s.bound(source)
	s.inSync(volume, 3)
	snapshot := func(name string) (catalogVersion byte) {
		s.mustRemora("snapshot", "create", source, "--name", name)
		catalog, err := os.ReadFile(filepath.Join(b.dir, "objects", "volumes", "tenant", s.name, "v", s.object(volume).ID(), "catalogue"))
		require.NoError(t, err)
		return catalog[4]
	}
	small := s.writeUnread(p.Name, "/data/file", 8)
	require.EqualValues(t, 1, snapshot("small"))
	large := s.writeUnread(p.Name, "/data/file", 160)
	require.EqualValues(t, 3, snapshot("large"))
	s.awaitCold(p.Name, 128*mebibyte)

	lost := p.Spec.NodeName
	s.clusterCommand("node-kill", lost)
	p = s.podAfter(p)
	require.Equal(t, large, s.readDirect(p.Name, "/data/file"), "after the failover")
	s.clusterCommand("node-up", lost)
	s.waitForHealthyCluster()
	s.inSync(volume, 3)

	s.loseAndRepairCatalog(b, source)
	require.EqualValues(t, 3, snapshot("repaired"))
	s.apply(fromClaim(claim("clone", class, "1Gi"), source))
	s.mustRemora("restore", source+"@large", "--to", "restored")
	for _, name := range []string{"clone", "restored"} {
		s.mount(name)
		require.Equal(t, large, s.readDirect(name, "/data/file"), name)
	}
	for _, to := range [][2]string{{"small", small}, {"large", large}} {
		s.mustRemora("snapshot", "revert", source+"@"+to[0], "--restart")
		p = s.podAfter(p)
		require.Equal(t, to[1], s.readDirect(p.Name, "/data/file"), "after the revert to %s", to[0])
	}
}
