//go:build kube

package kube

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	apimeta "k8s.io/apimachinery/pkg/api/meta"

	"github.com/remora-storage/remora/api/v1alpha1"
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
