//go:build kube

package kube

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// waitForShippedLog waits until `kubectl remora status` reports that the log of a pod's volume is
// in the bucket up to the given time.
func (s *space) waitForShippedLog(pod string, pointInTime time.Time) {
	s.t.Helper()
	s.until("the log of "+pod, func() bool {
		output := regexp.MustCompile(`shipped up to (\S+)`).FindStringSubmatch(s.mustRemora("status", "data-"+pod))
		return output != nil && output[1] > pointInTime.UTC().Format(time.RFC3339)
	})
}

// TestPointInTimeRestore restores from the shipped log, without any user-requested snapshot. A
// second workload starts from an earlier point in time of the first workload. A deleted namespace
// is then restored with the latest writes of each pod.
func TestPointInTimeRestore(t *testing.T) {
	parallel(t)
	b, s, pods := newBackup(t), newSpace(t), []string{"db-0", "db-1"}
	s.backedClass(b, "ship: 1s, keepFor: 1s,")
	s.applyBacked(database(2), s.name, "")
	for _, pod := range pods {
		s.ready(pod)
		s.waitForShippedLog(pod, time.Time{})
		s.inPod(pod, "echo early "+pod+" >/data/file; sync /data/file")
	}
	early := time.Now().Format(time.RFC3339Nano)
	for _, pod := range pods {
		s.inPod(pod, "echo late "+pod+" >/data/file; sync /data/file")
		s.waitForShippedLog(pod, time.Now())
	}
	second := regexp.MustCompile(`\bdb\b`).ReplaceAllString(database(1), "copy")
	s.applyBacked(second, s.name, "data-db-1@2001-01-01T00:00:00Z")
	s.waitForEvent("RestoreFailed", "cannot restore that point in time: the earliest available time is 2")
	require.Contains(t, s.mustRemora("status", "data-copy-0"), "its restore has failed")
	s.applyBacked(second, s.name, "data-db-1@"+early)
	s.kubectl("delete", "pod", "copy-0", "--ignore-not-found")
	s.ready("copy-0")
	require.Equal(t, "early db-1\n", s.inPod("copy-0", "cat /data/file"))

	s.deleteNamespace()
	s.until("the nodes to delete the volumes", func() bool { return !strings.Contains(s.mustRemora("undelete"), s.name) })
	s.createNamespace()
	s.annotateNamespace(v1alpha1.AnnotationInheritSnapshots, "true")
	s.applyBacked(database(2), s.name, "@latest")
	for _, pod := range pods {
		s.ready(pod)
		require.Equal(t, "late "+pod+"\n", s.inPod(pod, "cat /data/file"))
		s.requireSameReplicas("data-" + pod)
	}
	s.restartSidecar("db-0")
	s.waitForShippedLog("db-0", time.Now())
	require.Zero(t, restarts(s.ready("db-0"), "writer"))
}

// TestSlowRestore checks that a sidecar is not restarted during a full restore that lasts as long as
// -outage, and that its log is readable meanwhile.
func TestSlowRestore(t *testing.T) {
	parallel(t)
	const delay = 8 * time.Second
	b, s := newBackup(t), newSpace(t)
	s.backedClass(b, "restore: full,")
	s.applyBacked(database(1), s.name, "")
	s.ready("db-0")
	for n := range 4 + *outage/delay { // each snapshot adds one pack
		s.inPod("db-0", "head -c 100000 /dev/urandom >>/data/file")
		s.mustRemora("snapshot", "create", "after-"+(n*delay).String(), "-l", "app=db")
	}
	b.packDelay.Store(int64(delay))
	began := time.Now()
	s.applyBacked(regexp.MustCompile(`\bdb\b`).ReplaceAllString(database(1), "copy"), s.name, "data-db-0@latest")
	s.waitForEvent("Unhealthy", "volume data-copy-0 is Restoring")
	require.Contains(t, s.kubectl("logs", "copy-0", "-c", "remora"), "restoring")
	time.Sleep(*outage - time.Since(began))
	require.Empty(t, s.eventsOf(s.name, "VolumeRestored"), "the restore must still be running")
	b.packDelay.Store(0)
	require.Zero(t, restarts(s.ready("copy-0"), "remora"))
	require.Equal(t, s.inPod("db-0", "md5sum /data/file"), s.inPod("copy-0", "md5sum /data/file"))
}
