//go:build kube

package kube

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume"
)

// supersede promotes a dev directory in place of the cluster's claim.
func (s *space) supersede(b *backup, claim string) {
	dir := s.t.TempDir()
	b.run(s.t, s.name, "key", "recover", b.keyFile, "--dir", dir)
	keys, err := filepath.Glob(filepath.Join(dir, "keys", s.name, "*@"+s.object(s.bound(claim)).ID()+".key"))
	require.NoError(s.t, err)
	require.Len(s.t, keys, 1)
	b.run(s.t, s.name, "standby", "promote", s.name+"."+s.bound(claim), "--force", "--key", keys[0], "--dir", s.t.TempDir())
}

// TestSupersededClaims saves the unshipped writes of each kind of claim, and takes the claims back.
func TestSupersededClaims(t *testing.T) {
	parallel(t)
	b, s := newBackup(t), newLocalSpace(t)
	s.backedClass(b, "ship: 1h, keepFor: 0s, evictAbove: 16Mi, standby: {},")
	claims, sums := map[string]func(name string) string{}, map[string]string{}
	for kind, parameters := range map[string]string{"files": "", "block": "mode: block", "shared": "sharing: cluster", "raw": ""} {
		class := s.storageClass(kind, fmt.Sprintf("parameters: {class: %s, %s}", s.name, parameters))
		claims[kind] = func(name string) string {
			manifest := either(kind == "shared", sharedAcrossNodes, claim)(name, class, either(kind == "raw", "64Mi", "512Mi"))
			return either(kind == "raw", raw(manifest), manifest)
		}
		s.apply(claims[kind](kind))
		if s.kubectl("label", "pvc", kind, "app=all"); kind == "raw" {
			s.attach(kind, kind, "")
			continue
		}
		s.mount(kind)
		sums[kind] = s.writeRandom(kind, "/data/file", 32)
	}
	s.awaitCold("files", 8<<20)
	for kind := range claims {
		s.until("the fence of "+kind, func() bool { return s.object(s.bound(kind)).Status.Standby.ActiveToken != "" })
		if kind == "raw" {
			sums[kind] = s.fillDevice(kind, "conv=fsync")
		} else {
			s.inPod(kind, "echo unshipped >/data/last; sync /data/last /data")
		}
		s.supersede(b, kind)
	}
	for kind := range claims {
		s.until("the role of "+kind, func() bool { return s.object(s.bound(kind)).Status.Standby.Role == v1alpha1.SiteSuperseded })
	}
	s.kubectl("delete", "pods", "--all")

	for kind, manifest := range claims {
		s.apply(fromClaim(manifest("saved-"+kind), kind))
	}
	for kind := range claims {
		require.Equal(t, volume.RestoredFromUpload, s.object(s.bound("saved-"+kind)).Status.RestoredFrom)
	}
	s.mustRemora("standby", "demote", "--discard", "-l", "app=all")
	for kind, sum := range sums {
		if saved := "saved-" + kind; kind == "raw" {
			s.attach(saved, saved, "")
			require.Equal(t, sum, s.deviceSum(saved))
		} else {
			s.mount(saved)
			require.Equal(t, sum, s.readDirect(saved, "/data/file"), kind)
			require.Contains(t, s.inPod(saved, "cat /data/last; rm /data/last; sync /data"), "unshipped", kind)
			s.mustRemora("snapshot", "create", saved)
		}
	}

	out, err := s.remora("standby", "forget", "--discard", "files")
	require.Contains(t, fmt.Sprint(out, err), "run the command at the active site")
	s.until("the promotion, which the previous one delays", func() bool {
		_, err := s.remora("standby", "promote", "--force", "files")
		return err == nil
	})
	s.mustRemora("standby", "forget", "--discard", "files")
	s.awaitEvent("files", "FormerSitesForgotten", "released")
	s.mount("files")
	s.inPod("files", "test ! -e /data/last && cat /data/file >/dev/null && touch /data/new && sync /data")
}

// TestRecoveryPointsOfAStandby promotes a claim to an early time, restores a later one, and reverts the claim.
func TestRecoveryPointsOfAStandby(t *testing.T) {
	parallel(t)
	b, s := newBackup(t), newLocalSpace(t)
	s.backedClass(b, "ship: 1s, keepFor: 0s, standby: {},")
	s.apply(claim("data", s.storageClass("mirrored", "parameters: {class: "+s.name+"}"), "64Mi"))
	shipped := func() {
		now := time.Now()
		s.until("the shipped log", func() bool {
			s.inPod("data", "touch /data/other")
			l := s.tierOf("data").Log
			return l != nil && l.Gap == "" && l.Until.After(now)
		})
	}
	// writeTwo returns the time after each of two writes, once the pod has ended.
	writeTwo := func(first, second string) (times []string) {
		s.mount("data")
		s.until("the fence", func() bool { return s.object(s.bound("data")).Status.Standby.ActiveToken != "" })
		shipped()
		for _, word := range []string{first, second} {
			s.inPod("data", "printf "+word+" >>/data/file; sync /data/file")
			times = append(times, time.Now().UTC().Format(time.RFC3339Nano))
		}
		shipped()
		s.kubectl("delete", "pod", "data")
		return times
	}
	times := writeTwo("a", "b")
	s.mustRemora("standby", "demote", "data")
	s.mustRemora("standby", "promote", "data", "--force", "--at", times[0])
	abandoned := times[1]
	times = writeTwo("c", "d")
	s.mustRemora("snapshot", "revert", "data", "--at", times[0])

	s.mustRemora("restore", "data", "--at", abandoned, "--to", "abandoned")
	s.mustRemora("restore", "data@latest", "--to", "latest")
	for name, want := range map[string]string{"abandoned": "ab", "latest": "ac"} {
		s.mount(name)
		require.Equal(t, want, s.inPod(name, "cat /data/file"), name)
	}
}
