//go:build kube

package kube

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	apimeta "k8s.io/apimachinery/pkg/api/meta"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume/health"
)

// TestDegradedDisk makes the disk of a follower's node full, then hung, then read-only. Each time,
// the application must keep writing, and the Volume's condition must name the node and the cause.
func TestDegradedDisk(t *testing.T) {
	s := newFaultySpace(t)
	const node, root = "n1", "/var/lib/remora"
	image := filepath.Join(s.nodePath(node), "small-disk.img")
	out, err := exec.Command("sh", "-c", `truncate -s 600M "$0" && mkfs.ext4 -qF -m 0 "$0"`, image).CombinedOutput()
	require.NoError(t, err, "%s", out)
	s.inNode(node, fmt.Sprintf("mount -o loop,errors=remount-ro %s %s && rm %[1]s", image, root))
	defer func() { // restart the node with its original disk
		s.inNode(node, "fsfreeze -u "+root+" 2>/dev/null; true")
		s.clusterCommand("node-kill", node)
		s.clusterCommand("node-up", node)
	}()
	s.kubectl("-n", "remora-system", "delete", "pod", "--field-selector", "spec.nodeName="+node,
		"-l", "app.kubernetes.io/name in (remora-node,remora-keeper)")
	s.waitForHealthyCluster()
	s.apply(strings.Replace(database(1), "tolerations:", "nodeSelector: {kubernetes.io/hostname: n2}, tolerations:", 1))
	p := s.ready("db-0")
	s.inSync("data-db-0", 3)

	writesContinue := func(cause string) {
		s.kubectl("exec", "db-0", "-c", "writer", "--", "dd", "if=/dev/zero", "of=/data/large", "bs=1M", "count=20", "conv=fsync")
		s.until("the condition for a disk that "+cause, func() bool {
			c := apimeta.FindStatusCondition(s.object("data-db-0").Status.Conditions, v1alpha1.ConditionCopies)
			return c != nil && strings.Contains(c.Message, node) && strings.Contains(c.Message, cause)
		})
		t.Logf("FIGURE a disk that %s: longest call %s", cause, s.waitForWrites(p))
	}
	s.inNode(node, "! cat /dev/zero >"+root+"/ballast")
	writesContinue("has a full disk")
	s.inNode(node, "rm "+root+"/ballast")
	s.requireSameReplicas("data-db-0")

	s.inNode(node, "fsfreeze -f "+root)
	writesContinue("is very slow or hung")
	s.inNode(node, "fsfreeze -u "+root)
	s.requireSameReplicas("data-db-0")

	s.inNode(node, `echo test >/sys/fs/ext4/$(basename "$(findmnt -no SOURCE `+root+` | tail -n 1)")/trigger_fs_error`)
	writesContinue("is read-only")
	require.Zero(t, restarts(s.pod("db-0"), "writer"))
}

// mountDisks mounts a new ext4 file system at /run/disks/NAME on every node, for each name.
func (s *space) mountDisks(size string, names ...string) {
	for _, node := range allNodes {
		for _, name := range names {
			s.mountDisk(node, size, name)
			s.t.Cleanup(func() { s.inNode(node, fmt.Sprintf("! mountpoint -q %s || umount -l %[1]s", "/run/disks/"+name)) })
		}
	}
}

func (s *space) mountDisk(node, size, name string) {
	s.inNode(node, fmt.Sprintf(`set -e; truncate -s %s %s; mkfs.ext4 -qF -m 0 %[2]s
mkdir -p %[3]s; mount -o loop,errors=remount-ro %[2]s %[3]s; rm %[2]s`, size, s.nodePath(node, name+".img"), "/run/disks/"+name))
}

// failDiskUnder makes the disk of a volume's replica on a node read-only, as ext4 does after an I/O
// error.
func (s *space) failDiskUnder(volume, node string) {
	s.inNode(node, fmt.Sprintf(`set -e; device=$(findmnt -no SOURCE -T /run/disks/*/%s/%s)
echo test >/sys/fs/ext4/$(basename "$device")/trigger_fs_error`, s.name, s.directoryOf(volume, node)))
}

// directoryOf returns the disk directory of a volume's replica on a node.
func (s *space) directoryOf(volume, node string) string {
	for _, m := range s.object(volume).Status.Members {
		if m.Node == node && !m.Lost {
			return m.Disk
		}
	}
	return ""
}

// TestFailedDisk gives each node two disks. One fails under a follower, and then one under the pod's
// own replica. A third disk is listed but never mounted.
func TestFailedDisk(t *testing.T) {
	admin := newFaultySpace(t)
	admin.mountDisks("3G", "a", "b")
	admin.configure(`disks: [{path: /run/disks/a, tags: [ssd]}, {path: /run/disks/b, tags: [ssd]},
  {path: /run/disks/absent, tags: [hdd]}]`)
	s := admin.neighbor("app")
	out, _ := s.remora("doctor") // fails because of the finding
	require.Contains(t, out, "its disk /run/disks/absent is not mounted")
	for tag, message := range map[string]string{"hdd": "/run/disks/absent is not mounted", "tape": "instead of [tape]"} {
		s.class(s.name+tag, "{replicas: 1, diskTags: ["+tag+"]}")
		s.applyBacked(barePod(tag, annotated("data"), "", idleContainer()), s.name+tag, "")
		s.awaitEvent(tag, "NoSuitableDisk", message)
		s.kubectl("delete", "pod", tag)
	}

	s.class(s.name, "{replicas: 3, diskTags: [ssd]}")
	s.applyBacked(statefulSet("db", 1, postgresServer(), writerContainer("data", "-pause", "20ms")), s.name, "")
	p := s.ready("db-0")
	s.initPostgres(p)
	s.inSync("data-db-0", 3)
	load := s.startPostgresLoad("db-0")
	s.waitForLoad(load)
	fail := func(node string) {
		before, began := s.directoryOf("data-db-0", node), time.Now()
		s.failDiskUnder("data-db-0", node)
		s.until("a replica on the other disk", func() bool {
			now := s.directoryOf("data-db-0", node)
			return now != "" && health.DiskID(now) != health.DiskID(before)
		})
		s.inSync("data-db-0", 3)
		t.Logf("FIGURE 3/3 %v after the disk of %s failed", time.Since(began).Round(time.Second), node)
	}
	fail(otherThan(p.Spec.NodeName)[0])
	require.Equal(t, p.UID, s.waitForLoad(load).UID)
	t.Log("FIGURE longest call:", s.waitForWrites(p))

	log, err := os.Open(s.logPath(p, "writer")) // the kubelet deletes it with the pod
	require.NoError(t, err)
	defer log.Close()
	fail(p.Spec.NodeName)
	text, err := io.ReadAll(log)
	require.NoError(t, err)
	for _, failure := range regexp.MustCompile(`FAILED.*`).FindAllString(string(text), -1) {
		require.Regexp(t, "connection abort|not connected", failure, "requests must wait until the pod is being deleted")
	}
	p = s.waitForLoad(load)
	s.requireCommits(p, load.stop())
	s.requireSameReplicas("data-db-0")
}

// TestRemoveDisk follows docs/operate/disks.md to move all replicas off a disk that was mounted
// before Remora started.
func TestRemoveDisk(t *testing.T) {
	admin := newFaultySpace(t)
	admin.mountDisks("3G", "old")
	admin.configure("disks: [{path: /run/disks/old}, {path: /run/disks/new}]")
	s := admin.neighbor("app")
	s.apply(statefulSet("db", 1, idleContainer()))
	owner := s.ready("db-0").Spec.NodeName
	s.inSync("data-db-0", 3)
	sum := s.kubectl("exec", "db-0", "--", "sh", "-c",
		"dd if=/dev/urandom of=/data/file bs=1M count=20 conv=fsync 2>/dev/null && md5sum /data/file")
	admin.mountDisks("3G", "new")
	unlist := func() (string, error) {
		out, err := exec.Command(s.program("helm", "kubernetes-helm"), "template", "remora",
			filepath.Join(s.k.root, "manifests", "chart"), "--dry-run=server", "--take-ownership",
			"--kubeconfig", s.k.config, "-n", "remora-system", "--set", "disks[0].path=/run/disks/new").CombinedOutput()
		return string(out), err
	}
	for _, node := range append(otherThan(owner), owner) {
		out, err := unlist()
		require.Error(t, err)
		require.Contains(t, out, "whose disk is not listed")
		s.inNode(node, "umount -l /run/disks/old")
		s.system("delete", "pods", "--field-selector", "spec.nodeName="+node,
			"-l", "app.kubernetes.io/name in (remora-node,remora-keeper)")
		s.until("a replica on the new disk of "+node, func() bool {
			return strings.Contains(s.mustRemora("status"), node+" InSync on /run/disks/new")
		})
		s.inSync("data-db-0", 3)
	}
	s.ready("db-0")
	require.Equal(t, sum, s.kubectl("exec", "db-0", "--", "md5sum", "/data/file"))
	out, err := unlist()
	require.NoError(t, err, out)
}
