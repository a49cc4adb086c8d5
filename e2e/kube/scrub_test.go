//go:build kube

package kube

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestLostPacksAreUploadedAgain corrupts a pack of a claim that is in use, and deletes one while no pod uses
// the claim.
func TestLostPacksAreUploadedAgain(t *testing.T) {
	parallel(t)
	b, s, _ := newSnapshotSpace(t)
	s.kubectl("patch", "volumeclass", strings.TrimSuffix(s.name, "-app"), "--type=merge", "-p",
		`{"spec": {"bucketScrub": {"every": "4s", "rate": "100Mi"}}}`)
	class := s.immediate("now", "")
	s.apply(claim("source", class, "1Gi"))
	s.mount("source")
	sum := s.writeRandom("source", "/data/file", 40)
	s.volumeSnapshot("monday", "source")
	volume := s.bound("source")
	packs := filepath.Join(b.dir, "objects", "volumes", "tenant", s.name, "v", s.object(volume).ID(), "pack")
	restores := func(name string) {
		s.volumeSnapshot(name, "source")
		s.apply(fromSnapshot(claim(name, class, "1Gi"), name))
		s.mount(name)
		require.Equal(t, sum, s.readDirect(name, "/data/file"))
	}
	awaitDoctor := func(text string) {
		s.until("doctor to report: "+text, func() bool {
			out, err := s.remora("doctor")
			return strings.Contains(fmt.Sprint(out, err), volume+" (claim source): "+text)
		})
	}

	f, err := os.OpenFile(filepath.Join(packs, "1-0"), os.O_WRONLY, 0)
	require.NoError(t, err)
	_, err = f.WriteAt([]byte("corruption"), 100_000)
	require.NoError(t, err)
	require.NoError(t, f.Close())
	s.waitForEvent("PacksLost", "1 pack(s)")
	s.waitForEvent("PacksRepaired", "newest snapshot")
	awaitDoctor("1 older snapshot(s), up to number 1")
	restores("tuesday")

	s.kubectl("delete", "pod", "source")
	require.NoError(t, os.Remove(filepath.Join(packs, "1-1")))
	awaitDoctor("its newest snapshot uses 1 missing or corrupt pack")
	require.Regexp(t, "source +Corrupt", s.mustRemora("snapshot", "coverage"))
	_, err = s.remora("snapshot", "coverage", "--exit-code")
	require.Error(t, err)
	require.Contains(t, s.mustRemora("snapshot", "show", "source@tuesday"), "missing or corrupt in the bucket")
	restores("wednesday")
}
