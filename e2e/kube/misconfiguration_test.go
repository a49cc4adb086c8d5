//go:build kube

package kube

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// TestWrongBucket checks that doctor, status and an event on the VolumeClass report wrong bucket
// credentials before any snapshot is taken.
func TestWrongBucket(t *testing.T) {
	parallel(t)
	b, s := newBackup(t), newSpace(t)
	right := b.secret
	b.secret = "mistyped"
	s.backedClass(b, "")
	s.applyBacked(database(1), s.name, "")
	waitForDoctor := func(text string) {
		s.until("doctor: "+text, func() bool { return strings.Contains(fmt.Sprint(s.remora("doctor")), text) })
	}
	waitForDoctor("in the Secret remora-system/" + s.name)
	s.ready("db-0")
	require.Contains(t, s.mustRemora("status"), "the bucket of its class is unusable")
	s.until("the BucketUnusable event", func() bool { return strings.Contains(s.kubectl("describe", "volumeclass", s.name), "BucketUnusable") })
	s.kubectl("-n", "remora-system", "patch", "secret", s.name, "-p", `{"stringData": {"AWS_SECRET_ACCESS_KEY": "`+right+`"}}`)
	s.awaitFindings(s.name + ".*its bucket is usable")
	require.NotContains(t, s.mustRemora("status"), "is unusable")

	// A Snapshot that fails because its name is taken must not hide the stored snapshot with that
	// name.
	s.mustRemora("snapshot", "create", "monday", "-l", "app=db")
	s.kubectl("delete", "snapshots.remora.dev", "monday")
	require.Contains(t, fmt.Sprint(s.remora("snapshot", "create", "monday", "-l", "app=db")),
		"a snapshot with this name already exists")
	require.Contains(t, s.mustRemora("snapshot", "delete", "monday"), "the failed monday is deleted")
	s.snapshotIn("monday", v1alpha1.SnapshotStored)
}

// TestFromOfTwoVolumes checks that a typo in one "from" annotation prevents the restore of both
// volumes. Changing the annotations after a restore must produce a RestoreSkipped event.
func TestFromOfTwoVolumes(t *testing.T) {
	parallel(t)
	b, s := newBackup(t), newSpace(t)
	s.backedClass(b, "")
	apply := func(name, data, wal string) {
		annotations := "remora.dev/volumes: 'data,wal'"
		for volume, from := range map[string]string{"data": data, "wal": wal} {
			annotations += fmt.Sprintf(", %s.remora.dev/size: 1Gi, %[1]s.remora.dev/class: %s", volume, s.name)
			if from != "" {
				annotations += fmt.Sprintf(", %s.remora.dev/from: '%[1]s-db-0@%s'", volume, from)
			}
		}
		s.until("the webhook to accept the class", func() bool {
			return s.tryApply(fmt.Sprintf(`{apiVersion: apps/v1, kind: StatefulSet, metadata: {name: %s}, spec: {
				selector: {matchLabels: {app: %[1]s}}, template: {metadata: {labels: {app: %[1]s}, annotations: {%s}},
				spec: {terminationGracePeriodSeconds: 2, %s, containers: [{name: app, image: %s, command: [sleep, 1h], %s,
				volumeMounts: [{name: data, mountPath: /data}, {name: wal, mountPath: /wal}]}]}}}}`,
				name, annotations, podSecurity, toolsImage, restricted)) == nil
		})
	}
	apply("db", "", "")
	s.ready("db-0")
	for _, day := range []string{"monday", "tuesday"} {
		s.inPod("db-0", "echo "+day+" | tee /data/day >/wal/day")
		s.mustRemora("snapshot", "create", day, "-l", "app=db")
	}
	apply("copy", "monday", "mondya")
	s.waitForEvent("RestoreFailed", "has no wal-db-0@mondya")
	apply("copy", "tuesday", "tuesday")
	s.kubectl("delete", "pod", "copy-0")
	s.waitForEvent("VolumeRestored", "wal-db-0@tuesday")
	s.ready("copy-0")
	require.Equal(t, "tuesday\ntuesday\n", s.inPod("copy-0", "cat /data/day /wal/day"))
	require.Empty(t, s.eventsOf(s.name, "RestoreSkipped"))
	apply("copy", "monday", "monday")
	s.waitForEvent("RestoreSkipped", `keeps the data restored from "data-db-0@tuesday"`)
}
