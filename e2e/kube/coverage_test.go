//go:build kube

package kube

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
)

const unschedulable = "nodeSelector: {example.com/gpu: none},"

// coverage returns the rows of kubectl remora snapshot coverage, by claim or Volume.
func (s *space) coverage(flags ...string) map[string]v1alpha1.BackupStatus {
	var out struct {
		Volumes []struct {
			Volume, Claim string
			v1alpha1.BackupStatus
		}
	}
	require.NoError(s.t, json.Unmarshal([]byte(s.mustRemora(append([]string{"snapshot", "coverage", "-o", "json"}, flags...)...)), &out))
	rows := map[string]v1alpha1.BackupStatus{}
	for _, v := range out.Volumes {
		if rows[v.Claim] = v.BackupStatus; v.Claim == "" {
			rows[v.Volume] = v.BackupStatus
			delete(rows, "")
		}
	}
	return rows
}

func (s *space) snapshotsIn(phase v1alpha1.SnapshotPhase) []v1alpha1.Snapshot {
	var list v1alpha1.List[v1alpha1.Snapshot]
	require.NoError(s.t, s.k.objects.List(s.t.Context(), &list, client.InNamespace(s.name)))
	return slices.DeleteFunc(list.Items, func(o v1alpha1.Snapshot) bool { return o.Status.Phase != phase })
}

// manyVolumes returns an idle pod that has each volume at /v/NAME. The volume own-POD is annotated, with
// the given class. The others are claims, of which those that start with raw are devices.
func manyVolumes(pod, class, more string, names ...string) string {
	var annotations string
	var volumes, mounts, devices []string
	for _, name := range names {
		inPod, source := name, "persistentVolumeClaim: {claimName: "+name+"}"
		if name == "own-"+pod {
			inPod, source = "own", "emptyDir: {}"
			annotations = "annotations: {remora.dev/volumes: own, own.remora.dev/size: 64Mi, own.remora.dev/class: " + class + "}"
		}
		if volumes = append(volumes, "{name: "+inPod+", "+source+"}"); strings.HasPrefix(name, "raw") {
			devices = append(devices, "{name: "+inPod+", devicePath: /v/"+name+"}")
		} else {
			mounts = append(mounts, "{name: "+inPod+", mountPath: /v/"+name+"}")
		}
	}
	return barePod(pod, annotations, more+" volumes: ["+strings.Join(volumes, ", ")+"],",
		fmt.Sprintf("{name: app, image: %s, command: [tools, wait], %s, volumeMounts: [%s], volumeDevices: [%s]}",
			toolsImage, restricted, strings.Join(mounts, ", "), strings.Join(devices, ", ")))
}

// forVolumes runs a command for each volume of a pod of manyVolumes, with $f set to a file or the device.
func (s *space) forVolumes(pod, command string, names ...string) string {
	return s.inPod(pod, "for v in "+strings.Join(names, " ")+"; do f=/v/$v; [ -b $f ] || f=$f/file; "+command+"; done")
}

const (
	writeVolume = "dd if=/dev/urandom of=$f bs=64k count=1 conv=fsync 2>/dev/null; " + readVolume
	readVolume  = "head -c 65536 $f | md5sum"
)

// TestClassSchedule backs up 50 volumes in five namespaces with the schedule of their class, and restores
// all of them. The controller is killed during the run. Then it deletes a namespace, and its snapshots.
func TestClassSchedule(t *testing.T) {
	b, s := newBackup(t), newSpace(t)
	s.backedClass(b, "keepFor: 0s,")
	require.NoError(t, s.patchClass(`{"replicas": 1}`)) // which saves CPU; TestNamespaceSchedule has three
	plain := s.storageClass("plain", "volumeBindingMode: WaitForFirstConsumer, parameters: {class: "+s.name+"}")
	shared := s.storageClass("shared", "volumeBindingMode: WaitForFirstConsumer, parameters: {sharing: cluster, class: "+s.name+"}")
	pods := map[string][]string{"app": {"data", "logs", "own-app", "raw-disk", "shared", "wal"}, "job": {"input", "own-job", "raw-scratch", "reports"}}
	all := slices.Concat(pods["app"], pods["job"])
	var spaces []*space
	for i := range 5 {
		n := s.neighbor(fmt.Sprint(i))
		manifests := []string{sharedAcrossNodes("shared", shared, "64Mi"), raw(claim("raw-disk", plain, "64Mi")), raw(claim("raw-scratch", plain, "64Mi"))}
		for _, name := range []string{"data", "logs", "wal", "input", "reports"} {
			manifests = append(manifests, claim(name, plain, "64Mi"))
		}
		manifests = append(manifests, manyVolumes("app", s.name, "", pods["app"]...), manyVolumes("job", s.name, "", pods["job"]...))
		manifest := strings.Join(manifests, "\n---\n")
		n.until("the claims and pods to be admitted", func() bool { return n.tryApply(manifest) == nil })
		n.apply(manifest) // applying the same pods again is allowed
		spaces = append(spaces, n)
	}
	sums := map[*space]string{}
	for _, n := range spaces {
		for _, pod := range []string{"app", "job"} {
			n.ready(pod)
			sums[n] += n.forVolumes(pod, writeVolume, pods[pod]...)
		}
		n.kubectl("delete", "pod", "job")
		require.Len(t, n.coverage(), len(all))
	}
	spaces[0].apply(manyVolumes("job", s.name, unschedulable, pods["job"]...))

	require.ErrorContains(t, s.patchClass(`{"snapshots": {"schedule": "0 0 30 2 *", "retention": {"last": 2}}}`), "matches no existing date")
	require.NoError(t, s.patchClass(`{"snapshots": {"schedule": "@every 1m", "retention": {"last": 100}}}`))
	began, leader := time.Now(), s.readyPods("controller")[s.leaderNode()]
	s.until("a snapshot to be taken", func() bool {
		return slices.ContainsFunc(spaces, func(n *space) bool {
			return len(n.snapshotsIn(v1alpha1.SnapshotTaking))+len(n.snapshotsIn(v1alpha1.SnapshotUploading)) > 0
		})
	})
	s.killContainer(leader, "controller")
	for _, n := range spaces {
		n.until("all volumes to have a snapshot", func() bool { return len(n.coverage()) == 0 })
	}
	t.Logf("FIGURE 50 volumes had a snapshot %v after their class got a schedule of one minute", time.Since(began).Round(time.Second))
	require.NoError(t, s.patchClass(`{"snapshots": null}`))

	for _, n := range spaces {
		n.restoreAll(plain, all, pods["app"])
	}
	for _, n := range spaces {
		n.ready("copy")
		require.Equal(t, sums[n], n.forVolumes("copy", readVolume, copiesOf(all)...))
	}
	deleteWithSnapshots(spaces[4])
}

// restoreAll restores the recovery point of each volume to the claim NAME-copy, and starts the pod "copy" on
// these claims. The volumes in together must have the same snapshot.
func (s *space) restoreAll(storageClass string, names, together []string) {
	var rows map[string]v1alpha1.BackupStatus
	s.until("the last run to end", func() bool {
		rows = s.coverage("--all")
		return !slices.ContainsFunc(together, func(name string) bool { return rows[name].Snapshot != rows[together[0]].Snapshot })
	})
	s.t.Log("\n" + s.mustRemora("snapshot", "list"))
	for _, name := range names {
		args := []string{"restore", name + "@" + rows[name].Snapshot, "--to", name + "-copy"}
		if strings.HasPrefix(name, "own-") {
			args = append(args, "--storage-class", storageClass)
		}
		s.mustRemora(args...)
	}
	s.kubectl("delete", "pods", "--all", "--wait=false")
	s.apply(manyVolumes("copy", "", "", copiesOf(names)...))
}

func copiesOf(names []string) (copies []string) {
	for _, name := range names {
		copies = append(copies, name+"-copy")
	}
	return copies
}

// deleteWithSnapshots deletes a namespace, and then lists and deletes its snapshots.
func deleteWithSnapshots(s *space) {
	_, err := s.remora("snapshot", "delete", "--all")
	require.ErrorContains(s.t, err, "only for a deleted namespace")
	stored := s.snapshotsIn(v1alpha1.SnapshotStored)
	s.deleteNamespace()
	defer s.createNamespace() // for the cleanup of the test
	s.until("the volumes to be purged", func() bool { return !strings.Contains(s.mustRemora("undelete"), s.name) })
	everywhere, err := s.k.runProgram(s.t.Context(), s.k.root+"/bin/kubectl-remora", "", "snapshot", "list", "--deleted-namespaces")
	require.NoError(s.t, err)
	for _, o := range stored {
		require.Regexp(s.t, s.name+" +"+o.Name+" ", everywhere)
	}
	require.Regexp(s.t, `class +`+stored[0].Status.Class+`\nvolume +\S+@\d+, `, s.mustRemora("snapshot", "show", stored[0].Name))
	s.until("one snapshot to be deleted", func() bool { _, err := s.remora("snapshot", "delete", stored[0].Name); return err == nil })
	left := s.mustRemora("snapshot", "list")
	require.NotContains(s.t, left, stored[0].Name)
	require.Contains(s.t, left, stored[1].Name)
	s.until("all snapshots to be deleted", func() bool { _, err := s.remora("snapshot", "delete", "--all"); return err == nil })
	require.Contains(s.t, s.mustRemora("snapshot", "list"), "no matching snapshots")
}

// TestNamespaceSchedule runs a schedule for a whole namespace beside a pod that cannot be scheduled, a claim
// without a pod, and later a volume without a bucket.
func TestNamespaceSchedule(t *testing.T) {
	parallel(t)
	b, s := newBackup(t), newSpace(t)
	s.backedClass(b, "keepFor: 0s,")
	class := s.storageClass("backed", "volumeBindingMode: WaitForFirstConsumer, parameters: {class: "+s.name+"}")
	for _, name := range []string{"db", "other", "reports"} {
		s.apply(claim(name, class, "64Mi"))
		s.mount(name)
		s.writeRandom(name, "/data/file", 1)
	}
	s.kubectl("delete", "pod", "other", "reports")
	s.apply(barePod("other", "", usesClaim("other")+unschedulable, idleContainer()))
	const schedule = `{apiVersion: remora.dev/v1alpha1, kind: SnapshotSchedule, metadata: {name: all},
		spec: {schedule: %q, selector: %s, keep: {last: 2}}}`
	s.apply(fmt.Sprintf(schedule, "0 0 1 1 *", "{matchLabels: {app: db}}"))
	s.awaitFindings(s.name + "/reports.*has no snapshot: no pod uses the volume, so SnapshotSchedule all omits it")

	s.apply(fmt.Sprintf(schedule, "* * * * *", "{}"))
	s.until("all claims to have a snapshot", func() bool { return len(s.coverage()) == 0 })
	rows := s.coverage("--all")
	require.Equal(t, rows["db"].Snapshot, rows["other"].Snapshot, "the claim of the pending pod is part of the group")
	require.Regexp(t, `^all-\d{8}-\d{6}-reports$`, rows["reports"].Snapshot)

	s.apply(claim("scratch", "remora", "64Mi"))
	s.mount("scratch")
	s.awaitFindings("schedule " + s.name + "/all.*has failed: volume scratch has no bucket")
	s.until("a snapshot outside the failed group", func() bool { return strings.HasSuffix(s.coverage("--all")["db"].Snapshot, "-db") })
	s.kubectl("delete", "snapshotschedule", "all")

	for _, name := range []string{"db", "reports"} { // taken by a sidecar, and by a keeper
		before := b.packs(t)
		s.mustRemora("snapshot", "create", name, "--full")
		require.True(t, slices.ContainsFunc(b.packs(t), func(path string) bool {
			info, err := os.Stat(path)
			return err == nil && info.Size() >= 1<<20 && !slices.Contains(before, path)
		}), "--full uploads the unchanged file of %s", name)
	}
}
