//go:build kube && age

package kube

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/hack/image"
	"github.com/remora-storage/remora/hack/programs"
	"github.com/remora-storage/remora/internal/planted"
)

var ageTime = flag.Duration("age", time.Hour, "how long TestAge runs its applications")

const (
	// longestCycle gives 20 cycles in an hour.
	longestCycle = 3 * time.Minute
	ageInterval  = 15 * time.Second // between two measurements
	agedImage    = "remora:aged"
)

// shortTimers shortens the periods that users cannot configure. It also shrinks the memtables, which
// double up to their limit: those of a quiet volume would still be growing after an hour.
func shortTimers() []planted.Edit {
	return []planted.Edit{
		{File: "internal/cluster/node/internal/certificates/certificates.go", Old: "24 * time.Hour", New: "3 * time.Minute"},
		{File: "webhook/admission/selfsigned.go", Old: "90 * 24 * time.Hour", New: "3 * time.Minute"},
		{File: "internal/replication/catchup/scrub.go", Old: "24 * time.Hour", New: "2 * time.Minute"},
		{File: "internal/replication/catchup/scrub.go", Old: "10 * time.Minute", New: "30 * time.Second"},
		{File: "tiering/ship/shipper.go", Old: "cfg.BaseSegments, 720", New: "cfg.BaseSegments, 60"},
		{File: "tiering/catalogue/sweep.go", Old: "24 * time.Hour", New: "2 * time.Minute"},
		{File: "cachefs/store/sharedmemory.go", Old: "defaultMemTableBytes = 4 << 20", New: "defaultMemTableBytes = 512 << 10"},
	}
}

// TestAge looks for leaks that take weeks to matter. Applications write to every kind of volume, and pods
// with new claims come and go. Certificates, schedules, retention, scrubs and garbage collection cycle
// within minutes. No component may restart, and the use of every resource must level off.
func TestAge(t *testing.T) {
	outer := newFaultySpace(t)
	outer.loadAgedImage()
	outer.installChart("--set", "image="+agedImage, "--set", "localBucket.enabled=true", "--set", "controllerArgs={--garbage-after=1m}")
	c := newChaos(t, remoteTuning)
	c.writeEvery = 100 * time.Millisecond
	patch := func(class, spec string) {
		c.must("patch", "volumeclass", class, "--type=merge", "-p", `{"spec": {`+spec+`}}`)
	}
	for _, class := range []string{c.volumeClass(false), c.volumeClass(true), c.remoteClass(), c.standbyClass()} {
		patch(class, `"snapshots": {"schedule": "*/2 * * * *", "retention": {"last": 2}}, "bucketScrub": {"every": "1m"}`)
	}
	patch(c.standbyClass(), `"shipKeep": "2m"`)
	patch(c.remoteClass(), `"bucket": null`) // a change of the URL would wait for the other classes
	c.awaitClass(c.remoteClass(), "True")
	patch(c.remoteClass(), `"bucket": {"local": true, "url": null, "secret": null}`)
	c.class(c.name+"-brief", "{replicas: 3, keepFor: 0s}")
	c.apply(fmt.Sprintf(briefJobs, c.storageClass("brief", "parameters: {class: "+c.name+"-brief}"), podSecurity,
		shell("app", "data", "head -c 1000000 /dev/urandom >/data/file && sync /data/file")))
	c.startEveryKind()

	g := newGauges(c)
	for end := time.Now().Add(*ageTime); time.Now().Before(end); {
		next := time.Now().Add(ageInterval)
		g.measure()
		c.await("the next measurement", func() bool { return time.Now().After(next) })
	}
	g.check(int(*ageTime / longestCycle))
	c.verify(c.workloads...)
	for _, w := range c.workloads {
		require.Contains(t, c.mustRemora("verify", w.volume, "--timeout=4m"), "all replicas are the same", w.String())
	}
	c.report()
}

// briefJobs creates a pod with a claim of its own every two minutes, and deletes both.
const briefJobs = `{apiVersion: batch/v1, kind: CronJob, metadata: {name: brief}, spec: {schedule: "*/2 * * * *",
jobTemplate: {spec: {ttlSecondsAfterFinished: 0, template: {spec: {restartPolicy: Never,
volumes: [{name: data, ephemeral: {volumeClaimTemplate: {spec: {storageClassName: %s, accessModes: [ReadWriteOnce],
resources: {requests: {storage: 64Mi}}}}}}], %s, containers: [%s]}}}}}}`

// loadAgedImage builds an image with shortTimers, and loads it on the nodes.
func (s *space) loadAgedImage() {
	t := s.t
	t.Chdir(s.k.root)
	dir, archive := t.TempDir(), filepath.Join(t.TempDir(), "aged.tar")
	build := exec.CommandContext(t.Context(), "go", "build", "-trimpath", "-buildvcs=false", "-ldflags=-s -w",
		"-overlay", planted.Overlay(t, s.k.root, shortTimers()), "-o", dir+"/", "./cmd/...")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	out, err := build.CombinedOutput()
	require.NoError(t, err, "%s", out)
	platform, err := programs.Platform(dir, runtime.GOARCH)
	require.NoError(t, err)
	require.NoError(t, image.WriteFile(archive, image.Image{Name: agedImage, Platforms: []image.Platform{platform}}))
	s.clusterCommand("load", archive)
}
