//go:build kube

package kube

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// TestFullBucket uses a bucket that rejects every PUT until a pack is deleted. Deleting a Snapshot
// must free space, and so must lowering the retention (keep) of a schedule.
func TestFullBucket(t *testing.T) {
	parallel(t)
	b, s := newBackup(t), newSpace(t)
	s.backedClass(b, "")
	s.applyBacked(database(1), s.name, "")
	s.ready("db-0")
	create := func(name, labels string) {
		s.inPod("db-0", "head -c 1000000 /dev/urandom >/data/file")
		s.apply(fmt.Sprintf(`{apiVersion: remora.dev/v1alpha1, kind: Snapshot, metadata: {name: %s, labels: {%s}},
			spec: {volumes: [data-db-0]}}`, name, labels))
	}
	const scheduled = v1alpha1.LabelSchedule + ": yearly"
	const schedule = `{apiVersion: remora.dev/v1alpha1, kind: SnapshotSchedule, metadata: {name: yearly},
		spec: {schedule: "0 0 1 1 *", keep: {last: %d}, volumes: [data-db-0]}}`
	s.apply(fmt.Sprintf(schedule, 10))
	for _, o := range [][2]string{{"manual", ""}, {"first", scheduled}, {"second", scheduled}} {
		create(o[0], o[1])
		s.snapshotIn(o[0], v1alpha1.SnapshotStored)
	}

	b.full.Store(true)
	s.mustRemora("snapshot", "delete", "manual")
	require.False(t, b.full.Load())

	b.full.Store(true)
	s.apply(fmt.Sprintf(schedule, 1))
	create("third", scheduled)
	s.snapshotIn("third", v1alpha1.SnapshotStored)
	s.until("the older snapshots to be deleted", func() bool {
		return strings.TrimSpace(s.kubectl("get", "snapshots.remora.dev", "-o", "name")) == "snapshot.remora.dev/third"
	})
	s.inPod("db-0", "cmp /data/file /data/.snapshots/third/file")
}
