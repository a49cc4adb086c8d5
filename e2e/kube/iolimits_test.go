//go:build kube

package kube

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const fioImage = "remora.test/fio:1"

// loadFio loads an image with this machine's fio, and returns an idle container of that image.
func (s *space) loadFio() (container string) {
	if !here.own {
		s.t.Skip("loads an image, which needs the cluster of `make cluster`")
	}
	base, err := busyboxFiles(s.t.Context())
	require.NoError(s.t, err)
	fio, err := withLibraries(s.t.Context(), "/usr/bin/fio")
	require.NoError(s.t, err)
	s.loadImages(localImage(fioImage, "", append(fio, base...)...))
	return strings.Replace(shell("app", "data", "trap exit TERM; sleep 100000 & wait"), toolsImage, fioImage, 1)
}

type fioDirection struct {
	IOPS           float64
	BytesPerSecond float64 `json:"bw_bytes"`
}

type fioJob struct{ Read, Write fioDirection }

// fio runs one job on the file /data/fio.
func (s *space) fio(pod, options string) fioJob {
	s.t.Helper()
	out := s.inPod(pod, "fio --name=job --filename=/data/fio --size=32m --output-format=json "+options)
	var result struct{ Jobs []fioJob }
	require.NoError(s.t, json.Unmarshal([]byte(out[max(strings.Index(out, "{"), 0):]), &result), out)
	return result.Jobs[0]
}

// requireLimits checks that fio's reads and writes reach each limit, within 10%.
func (s *space) requireLimits(pod string, iops, mebibytes int) {
	s.t.Helper()
	s.until("the sidecar to apply the limits", func() bool {
		_, text := s.scrape(s.pod(pod).Status.PodIP+":9440", "")
		return regexp.MustCompile(fmt.Sprintf(`remora_volume_limit_iops\S* %d\n`, iops)).MatchString(text)
	})
	// The ramp uses up the burst of one second.
	const timed = " --direct=1 --ioengine=libaio --time_based --ramp_time=2 --runtime=5"
	for _, pattern := range []string{"randread", "randwrite"} {
		small, large := s.fio(pod, "--bs=4k --iodepth=16 --rw="+pattern+timed), s.fio(pod, "--bs=256k --iodepth=2 --rw="+pattern+timed)
		gotIOPS, gotMebibytes := small.Read.IOPS+small.Write.IOPS, (large.Read.BytesPerSecond+large.Write.BytesPerSecond)/(1<<20)
		s.t.Logf("FIGURE %s %s: %.0f of %d IOPS, %.1f of %d MiB/s", pod, pattern, gotIOPS, iops, gotMebibytes, mebibytes)
		assert.InEpsilon(s.t, iops, gotIOPS, 0.1)
		assert.InEpsilon(s.t, mebibytes, gotMebibytes, 0.1)
	}
}

// TestIOLimits measures the limits of a class in both modes, and changes them while the volumes are in
// use: through the class, and through a claim's VolumeAttributesClass.
func TestIOLimits(t *testing.T) {
	s := newSpace(t)
	fio := s.loadFio()
	s.class(s.name, "{replicas: 3, limits: {iops: 500, bandwidth: 20Mi}}")
	for _, invalid := range []string{`{"iops":0}`, `{"iops":99}`, `{"bandwidth":"0Mi"}`, `{"bandwidth":"512Ki"}`} {
		require.ErrorContains(t, s.patchClass(`{"limits":`+invalid+`}`), "spec.limits")
	}
	s.applyBacked(statefulSet("files", 1, fio), s.name, "")
	s.apply(claimedStatefulSet("block", s.storageClass("block", "parameters: {mode: block, class: "+s.name+"}"), "1Gi", fio))
	for pod, volume := range map[string]string{"files-0": "data-files-0", "block-0": s.bound("data-block-0")} {
		s.ready(pod)
		s.inSync(volume, 3)
		s.fio(pod, "--rw=write --bs=1m --direct=1 --end_fsync=1")
		s.requireLimits(pod, 500, 20)
	}

	require.NoError(t, s.patchClass(`{"limits":{"iops":1000,"bandwidth":"10Mi"}}`))
	s.requireLimits("files-0", 1000, 10)
	s.apply(fmt.Sprintf(`{apiVersion: storage.k8s.io/v1, kind: VolumeAttributesClass, metadata: {name: %s},
driverName: csi.remora.dev, parameters: {limits.iops: "250", limits.bandwidth: 30Mi}}`, s.name))
	s.deleteAfterTest("volumeattributesclass", s.name)
	s.kubectl("patch", "pvc", "data-block-0", "-p", `{"spec":{"volumeAttributesClassName":"`+s.name+`"}}`)
	s.requireLimits("block-0", 250, 30)
	require.Equal(t, &s.name, s.claim("data-block-0").Status.CurrentVolumeAttributesClassName)

	s.inPod("files-0", "fio --name=job --filename=/data/fio --rw=randread --direct=1 --time_based --runtime=60 >/dev/null 2>&1 &")
	s.until("top to name the limit", func() bool { return strings.Contains(s.mustRemora("top", "--once"), "the volume's I/O limits") })
	_, metrics := s.scrape(s.pod("files-0").Status.PodIP+":9440", "")
	require.Regexp(t, `waited_for="limit"\S* [1-9]`, metrics)
	for _, pod := range []string{"files-0", "block-0"} {
		require.Zero(t, restarts(s.pod(pod), "remora"))
	}
}
