//go:build kube

package kube

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestSizeAndFSGroup checks, in file and block mode, that a new pod gets a Volume's increased size
// and, through fsGroup, can write the files of a previous user. A sidecar restart must not apply
// fsGroup again. A raised size annotation applies if it fits, and otherwise does not block the pod.
func TestSizeAndFSGroup(t *testing.T) {
	parallel(t)
	s := newSpace(t)
	volumes := []string{"data", "disk"}
	pod := func(user int) string {
		return fmt.Sprintf(`{apiVersion: v1, kind: Pod, metadata: {name: p, annotations: {remora.dev/volumes: "data, disk",
data.remora.dev/size: 100Mi, disk.remora.dev/size: 100Mi, disk.remora.dev/mode: block}}, spec: {terminationGracePeriodSeconds: 5,
securityContext: {runAsNonRoot: true, runAsUser: %[1]d, runAsGroup: %[1]d, fsGroup: %[1]d, seccompProfile: {type: RuntimeDefault}},
containers: [{name: app, image: %[2]s, args: [wait], %[3]s, volumeMounts: [{name: data, mountPath: /data}, {name: disk, mountPath: /disk}]}]}}`,
			user, toolsImage, restricted)
	}
	run := func(volume, script string) string {
		return strings.TrimSpace(s.kubectl("exec", "p", "-c", "app", "--", "sh", "-ec", "cd /"+volume+"; "+script))
	}
	mebibytes := func(volume string) int {
		n, err := strconv.Atoi(strings.Fields(run(volume, "df -Pm . | tail -n 1"))[1])
		require.NoError(t, err)
		return n
	}
	s.apply(pod(1000))
	s.ready("p")
	for _, v := range volumes {
		run(v, "umask 077; mkdir d; echo one >d/f; sync")
		require.NoError(t, s.setSpec(v+"-p", `{"size":314572800}`))
	}
	s.kubectl("delete", "pod", "p")
	s.apply(pod(2000))
	s.ready("p")
	for _, v := range volumes {
		require.Equal(t, "1000:2000 2770\n1000:2000 660", run(v, "echo two >>d/f; stat -c '%u:%g %a' d d/f"), v)
		require.Greater(t, mebibytes(v), 250, v)
		run(v, "umask 077; echo secret >private; sync")
	}
	s.restartSidecar("p")
	for _, v := range volumes {
		require.Equal(t, "600", run(v, "stat -c %a private"), v)
	}

	s.kubectl("delete", "pod", "p")
	s.apply(strings.NewReplacer("data.remora.dev/size: 100Mi", "data.remora.dev/size: 900Ti",
		"disk.remora.dev/size: 100Mi", "disk.remora.dev/size: 600Mi").Replace(pod(2000)))
	s.ready("p")
	s.awaitEvent("p", "NoSuitableDisk", "Volume data-p keeps its size of 300Mi")
	require.Equal(t, 300, mebibytes("data"))
	s.until("the grown file system", func() bool { return mebibytes("disk") > 500 })
	require.EqualValues(t, 600<<20, s.object("disk-p").Spec.Size)
}

// TestClaimIsNotShared checks that a claim that Remora has already replaced does not yield a
// second, empty volume. It covers a pod that follows a deleted Job, and the second pod of a
// Deployment.
func TestClaimIsNotShared(t *testing.T) {
	parallel(t)
	s := newSpace(t)
	const annotations = "annotations: {remora.dev/volumes: data, data.remora.dev/replaces: claim, data.remora.dev/size: 100Mi}"
	claim := func(name string) string {
		return "volumes: [{name: data, persistentVolumeClaim: {claimName: " + name + "}}],"
	}
	template := func(app, more, script string) string {
		return fmt.Sprintf(`template: {metadata: {labels: {app: %s}, %s}, spec: {terminationGracePeriodSeconds: 1, %s, %s %s containers: [%s]}}`,
			app, annotations, podSecurity, claim(app), more, shell("app", "data", script))
	}
	s.apply(`{apiVersion: batch/v1, kind: Job, metadata: {name: init}, spec: {` + template("init", "restartPolicy: Never,", "touch /data/f") + `}}`)
	s.apply(`{apiVersion: apps/v1, kind: Deployment, metadata: {name: web}, spec: {strategy: {type: Recreate}, selector: {matchLabels: {app: web}}, ` +
		template("web", "", "exec tools wait") + `}}`)
	s.kubectl("wait", "job/init", "--for=condition=Complete", "--timeout=3m")
	s.kubectl("delete", "job", "init", "--cascade=foreground")
	require.ErrorContains(t, s.tryApply(barePod("main", annotations, claim("init"), writerContainer("data"))),
		"already replaced by Volume data-init-0 of Job/init")

	s.ready(s.podOf("app=web"))
	s.kubectl("scale", "deployment", "web", "--replicas=2")
	s.waitForEvent("VolumeRefused", "already replaced by Volume data-web-0")
	_, err := s.try("get", "volumes.remora.dev", "data-web-1")
	require.ErrorContains(t, err, "not found")
}
