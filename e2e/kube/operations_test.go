//go:build kube

package kube

import (
	"fmt"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/internal/cluster/controller/rules"
)

// columns returns a Volume's row of `kubectl get volumes`, by heading.
func (s *space) columns(volume string) map[string]string {
	heading, row, _ := strings.Cut(s.kubectl("get", "volumes.remora.dev", volume), "\n")
	cells := map[string]string{}
	for _, at := range regexp.MustCompile(`\S+ *`).FindAllStringIndex(heading, -1) {
		cell := row[min(at[0], len(row)):]
		cell, _, _ = strings.Cut(cell, " ")
		cells[strings.TrimSpace(heading[at[0]:at[1]])] = strings.TrimSpace(cell)
	}
	return cells
}

// follow runs the command in doctor's output that matches a pattern.
func (s *space) follow(advice, pattern string) {
	s.t.Helper()
	command := regexp.MustCompile(pattern).FindString(advice)
	require.NotEmpty(s.t, command, advice)
	var args []string
	for _, word := range regexp.MustCompile(`'[^']*'|\S+`).FindAllString(command, -1)[1:] {
		args = append(args, strings.Trim(word, "'"))
	}
	_, err := s.k.run(s.t.Context(), "", args...)
	require.NoError(s.t, err)
}

// filesAndBlock holds the annotations of a pod with one file volume and one block volume.
const filesAndBlock = "annotations: {remora.dev/volumes: 'files, disk', files.remora.dev/size: 32Mi, " +
	"disk.remora.dev/size: 32Mi, disk.remora.dev/mode: block}"

// TestFullVolume fills the bytes of one volume and the inodes of another, and follows doctor's advice.
func TestFullVolume(t *testing.T) {
	parallel(t)
	s := newSpace(t)
	pod := barePod("p", filesAndBlock, "", fmt.Sprintf(`{name: app, image: %s, args: [wait], %s,
		volumeMounts: [{name: files, mountPath: /files}, {name: disk, mountPath: /disk}]}`, toolsImage, restricted))
	s.apply(pod)
	p := s.ready("p")
	s.inSync("files-p", 3)
	row := s.columns("files-p")
	require.Equal(t, []string{"32Mi", "Ready", "p", p.Spec.NodeName}, []string{row["SIZE"], row["STATE"], row["OWNER"], row["NODE"]})

	s.kubectl("exec", "p", "-c", "app", "--", "sh", "-c",
		"dd if=/dev/zero of=/files/x bs=64k conv=fsync; tools fill /disk 0 $(($(stat -f -c %c /disk) * 85 / 100))")
	warned := func(reason, volume, resource string) bool {
		for _, e := range s.eventsOf(s.name, reason) {
			if e.InvolvedObject.Name == volume && strings.Contains(e.Message, resource) {
				return true
			}
		}
		return false
	}
	s.until("both events", func() bool {
		return warned(rules.ReasonAlmostFull, "files-p", "bytes") && warned(rules.ReasonFillingUp, "disk-p", "inodes")
	})
	s.until("the USED and INODES columns", func() bool {
		return regexp.MustCompile(`^(99|100)% 8[4-9]%$`).MatchString(s.columns("files-p")["USED"] + " " + s.columns("disk-p")["INODES"])
	})
	require.Regexp(t, `remora_volume_filesystem_used_inodes\{volume="disk-p"\} \d{4}`,
		s.kubectl("get", "--raw", "/api/v1/namespaces/"+s.name+"/pods/p:9440/proxy/metrics"))

	advice, _ := s.remora("doctor")
	s.follow(advice, `kubectl remora grow -n `+s.name+` files-p \S+`)
	s.follow(advice, `kubectl remora grow -n `+s.name+` disk-p \S+`)
	s.kubectl("delete", "pod", "p")
	s.until("no owner", func() bool { row := s.columns("files-p"); return row["OWNER"]+row["NODE"] == "" })
	s.apply(pod)
	s.ready("p")
	s.until("the ENOSPC warnings to clear", func() bool { return !strings.Contains(s.mustRemora("status"), "ENOSPC") })
	require.Equal(t, "64Mi", s.columns("files-p")["SIZE"])
}

// subPathWriters returns writer containers that exit at their first I/O error. Each container uses
// a different kind of volume mount.
func subPathWriters() (containers []string) {
	for name, mount := range map[string]string{
		"whole": "name: files", "part": "name: files, subPath: a/b", "expr": "name: files, subPathExpr: $(PART)",
		"block": "name: disk, subPath: a",
	} {
		containers = append(containers, fmt.Sprintf(`{name: %s, image: %s, args: [writer, /data, -pause, 100ms], %s,
			env: [{name: PART, value: c}], volumeMounts: [{%s, mountPath: /data}]}`, name, toolsImage, restricted, mount))
	}
	return containers
}

// awaitRestartedWriters waits until all of subPathWriters run again and have found their data.
func (s *space) awaitRestartedWriters(pod string) {
	s.t.Helper()
	for _, name := range []string{"whole", "part", "expr", "block"} {
		s.until("container "+name+" to find its records again", func() bool {
			log, _ := s.try("logs", pod, "-c", name)
			p := s.pod(pod)
			return restarts(p, name) > 0 && containerID(p, name) != "" && regexp.MustCompile(`resumed at [1-9]`).MatchString(log)
		})
	}
	s.ready(pod)
}

func (s *space) startSubPathWriters() *corev1.Pod {
	// A privileged sidecar leaves its mounts behind if the grace period ends before it has removed them.
	s.apply(strings.Replace(barePod("p", filesAndBlock, "", subPathWriters()...),
		"terminationGracePeriodSeconds: 5", "terminationGracePeriodSeconds: 30", 1))
	p := s.ready("p")
	for _, c := range p.Spec.Containers {
		s.until("records of "+c.Name, func() bool { n, _ := progress(s.logs("p", c.Name)); return n > 0 })
	}
	return p
}

// TestSubPathsAfterARemount kills sidecar and node plugin together, which ends the FUSE connections.
func TestSubPathsAfterARemount(t *testing.T) {
	s := newFaultySpace(t)
	p := s.startSubPathWriters()
	plugin := s.readyPods("node")[p.Spec.NodeName]
	s.inNode(p.Spec.NodeName, fmt.Sprintf("for c in %s %s; do ctr -n k8s.io tasks kill -s KILL $c; done",
		containerID(plugin, "node"), containerID(p, "remora")))
	s.awaitRestartedWriters("p")
}

// TestSubPathsInPrivilegedMode kills the sidecar's container, which ends the FUSE connections in
// privileged mode.
func TestSubPathsInPrivilegedMode(t *testing.T) {
	parallel(t)
	if *installed || *offline {
		t.Skip("installs a second injector, which -installed and -offline do not")
	}
	stable := newSpace(t)
	stable.installPrivileged("--kubelet-dir=/var/lib/kubelet")
	s := stable.sibling("p", "remora.dev/privileged: allowed, pod-security.kubernetes.io/enforce: privileged")
	s.kubectl("create", "rolebinding", "remora-pod", "--clusterrole=remora-pod", "--group=system:serviceaccounts:"+s.name)
	s.until("the second injector", func() bool {
		out, _ := s.k.run(t.Context(), barePod("p", filesAndBlock, "", subPathWriters()...),
			"-n", s.name, "create", "--dry-run=server", "-o=yaml", "-f", "-")
		return strings.Contains(out, "remora-kubelet")
	})
	s.killContainer(s.startSubPathWriters(), "remora")
	s.awaitRestartedWriters("p")
}

// TestUnmountedDisks starts two nodes without their data disks, and follows doctor's advice.
func TestUnmountedDisks(t *testing.T) {
	s := newFaultySpace(t)
	p := s.startDatabase()
	others := otherThan(p.Spec.NodeName)
	remount := sync.OnceFunc(func() {
		for _, node := range others {
			s.inNode(node, "umount -l /var/lib/remora && rm -r /var/lib/remora/.empty")
		}
	})
	defer remount()
	for _, node := range others {
		s.inNode(node, "mkdir -p /var/lib/remora/.empty && mount --bind /var/lib/remora/.empty /var/lib/remora")
		s.kubectl("-n", "remora-system", "delete", "pods", "--wait=false", "--field-selector=spec.nodeName="+node,
			"-l", "app.kubernetes.io/name in (remora-node,remora-keeper)")
	}
	var advice string
	s.until("the diagnosis", func() bool {
		advice, _ = s.remora("doctor")
		return strings.Contains(advice, "data disk of "+others[0]) && strings.Contains(advice, "data disk of "+others[1]) &&
			s.columns("data-db-0")["STATE"] == "Unavailable"
	})
	require.NotContains(t, advice+s.mustRemora("status"), "accept-loss")

	remount()
	for _, node := range others {
		s.follow(advice, `kubectl -n remora-system delete pods -l '[^']*' --field-selector spec.nodeName=`+node)
	}
	s.waitForWrites(p)
	s.requireSameReplicas("data-db-0")
}
