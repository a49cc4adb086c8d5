//go:build kube

package kube

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"
)

// A gray fault leaves a healthy quorum, and lasts until every workload has resumed its writes.

// These are the longest pauses of a pod that stays on its node, and of one that must move.
const (
	pauseInPlace = 15 * time.Second
	pauseOfMove  = 90 * time.Second
)

func grayFaults() []fault {
	return []fault{
		{name: "failed-link", inject: (*chaos).failedLink, alone: true, gray: true},
		{name: "small-mtu", inject: (*chaos).smallMTU, alone: true, gray: true},
		{name: "deaf-node", inject: (*chaos).deafNode, alone: true, gray: true},
		{name: "slow-disk", inject: (*chaos).slowDisk, alone: true, gray: true},
		{name: "isolated-node", inject: (*chaos).isolatedNode, alone: true, gray: true},
		{name: "api-link", inject: (*chaos).apiLink, alone: true, gray: true, failsNodes: true},
	}
}

// between returns the nftables matches for the packets from and to some nodes and their pods.
func between(match string, nodes ...string) []string {
	var all []string
	for _, node := range nodes {
		all = append(all, fmt.Sprintf("10.250.0.1%s, 10.251.%[1]s.0/24", strings.TrimPrefix(node, "n")))
	}
	set := "{ " + strings.Join(all, ", ") + " } " + match
	return []string{"prerouting ip saddr " + set, "postrouting ip daddr " + set}
}

// drop replaces the rules by which a node discards packets. Each begins with its hook.
func (s *space) drop(node string, rules ...string) {
	script := "add table ip gray; flush table ip gray"
	for _, rule := range rules {
		script += fmt.Sprintf("; add chain ip gray %s { type filter hook %[1]s priority 0; }; add rule ip gray %s drop", strings.Fields(rule)[0], rule)
	}
	require.NoError(s.t, s.k.cluster(context.WithoutCancel(s.t.Context()), "exec", node, "nft", script))
}

// throttleDisk limits each running container to a number of writes per second on a node's data disk. 0 ends that.
func (s *space) throttleDisk(node string, writes int) {
	var disk unix.Stat_t
	require.NoError(s.t, unix.Stat(s.dataPath(node), &disk))
	device := fmt.Sprintf("%d:%d ", unix.Major(disk.Dev), unix.Minor(disk.Dev))
	limits := map[string]string{"blkio.throttle.write_iops_device": fmt.Sprint(writes), "io.max": "wiops=" + either(writes == 0, "max", fmt.Sprint(writes))}
	throttled := 0
	// Containers come and go, so errors are expected.
	_ = filepath.WalkDir("/sys/fs/cgroup", func(path string, _ fs.DirEntry, _ error) error {
		limit := limits[filepath.Base(path)]
		if limit != "" && strings.Contains(filepath.Dir(filepath.Dir(path)), "/pod") && os.WriteFile(path, []byte(device+limit), 0) == nil {
			throttled++
		}
		return nil
	})
	require.Positive(s.t, throttled, "no container has a cgroup that can throttle I/O")
}

// failedLink isolates a node until others lead its volumes, and then restores only one of its links.
func (c *chaos) failedLink(target faultTarget) error {
	defer c.drop(target.node)
	others := otherThan(target.node)
	c.drop(target.node, between("", others...)...)
	pause(c.t.Context(), 4*time.Second)
	c.drop(target.node, between("", others[0])...)
	return c.boundPauses("")
}

// smallMTU makes one direction of one link drop full packets.
func (c *chaos) smallMTU(target faultTarget) error {
	defer c.drop(target.node)
	c.drop(target.node, between("meta length gt 1200", otherThan(target.node)[1])[0])
	return c.boundPauses("")
}

func (c *chaos) deafNode(target faultTarget) error {
	defer c.drop(target.node)
	c.drop(target.node, between("tcp dport 9442", otherThan(target.node)...)[0])
	return c.boundPauses("")
}

func (c *chaos) slowDisk(target faultTarget) error {
	defer c.throttleDisk(target.node, 0)
	c.throttleDisk(target.node, 4)
	return c.boundPauses("")
}

func (c *chaos) apiLink(target faultTarget) error {
	defer c.drop(target.node)
	c.drop(target.node, "postrouting tcp dport 6443")
	return c.boundPauses("")
}

// isolatedNode leaves a node only its link to the API server.
func (c *chaos) isolatedNode(target faultTarget) error {
	defer c.drop(target.node)
	c.excuse(target.node)
	c.drop(target.node, between("", otherThan(target.node)...)...)
	if err := c.boundPauses(target.node); err != nil {
		return err
	}
	c.await("a controller on another node to lead", func() bool { return c.leaderNode() != target.node && c.leaderNode() != "" })
	return nil
}

// boundPauses watches the workloads for longer than pauseInPlace, and until all of them write. Only the pods on the node
// evacuated may be replaced. A pod that selects that node by name cannot recover, and is ignored.
func (c *chaos) boundPauses(evacuated string) error {
	began, pods, longest := time.Now(), map[*workload]*corev1.Pod{}, map[*workload]time.Duration{}
	for _, w := range c.workloads {
		if p := c.podOf(w); p == nil {
			return fmt.Errorf("%s has no pod", w)
		} else if evacuated == "" || p.Spec.NodeSelector[corev1.LabelHostname] != evacuated {
			pods[w] = p
		}
	}
	for waiting := true; waiting && pause(c.t.Context(), 100*time.Millisecond); {
		waiting = time.Since(began) < pauseInPlace+5*time.Second
		for w, p := range pods {
			paused := min(time.Since(began), time.Since(time.Unix(0, w.client.wroteAt.Load())))
			longest[w], waiting = max(longest[w], paused), waiting || paused > pauseInPlace/3
			if limit := either(p.Spec.NodeName == evacuated, pauseOfMove, pauseInPlace); paused > limit {
				diagnosis, _ := c.remora("doctor") // fails if it finds a problem
				return fmt.Errorf("%s on %s has not written for %v: %v\n%s", w, p.Spec.NodeName, limit, w.client.lastErr.Load(), diagnosis)
			}
		}
	}
	var errs []error
	for w, p := range pods {
		c.logf("FIGURE longest pause of %s on %s: %v", w, p.Spec.NodeName, longest[w].Round(100*time.Millisecond))
		if now := c.podOf(w); p.Spec.NodeName != evacuated && (now == nil || now.UID != p.UID) {
			errs = append(errs, fmt.Errorf("the pod of %s was moved from %s", w, p.Spec.NodeName))
		}
	}
	return errors.Join(errs...)
}

// awaitSteadyPods waits until the actions of earlier rounds replace no more pods.
func (c *chaos) awaitSteadyPods() {
	for _, w := range c.workloads {
		c.await("one ready pod of "+w.name, func() bool {
			pods, err := c.podsOf(w)
			return err == nil && len(pods) == 1 && pods[0].DeletionTimestamp == nil && pods[0].Status.Phase == corev1.PodRunning
		})
	}
	c.verify(c.workloads...)
}
