//go:build kube

package kube

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// fault is one kind of failure in the chaos test.
type fault struct {
	name string
	// inject causes the failure, and ends it before it returns. Unless alone is set, it runs beside the
	// test's goroutine, and must neither fail the test nor access the workloads.
	inject func(*chaos, faultTarget) error
	// failsNodes makes the round wait until all nodes run Remora again.
	failsNodes bool
	// alone makes the fault wait until all replicas are in sync, and suspends the users.
	alone bool
	gray  bool // see grayFaults
}

// faultTarget holds the random choices for a fault. A fault may ignore them.
type faultTarget struct {
	node  string
	lasts time.Duration
}

func chaosFaults() []fault {
	return []fault{
		{name: "power-cut", inject: nodeFault("node-kill", "node-up"), failsNodes: true},
		{name: "partition", inject: nodeFault("node-cut", "node-resume"), failsNodes: true},
		{name: "freeze", inject: nodeFault("node-freeze", "node-resume"), failsNodes: true},
		{name: "blackout", inject: (*chaos).blackout, failsNodes: true},
		{name: "replace-node", inject: (*chaos).replaceNode, failsNodes: true, alone: true},
		{name: "restore-etcd", inject: (*chaos).restoreEtcd, failsNodes: true, alone: true},
		{name: "visiting-node", inject: (*chaos).visitingNode, alone: true},
		{name: "cut-conversion", inject: (*chaos).cutConversion, failsNodes: true, alone: true},
		{name: "drain", inject: (*chaos).drainNode},
		{name: "api-outage", inject: (*chaos).apiOutage},
		{name: "bucket-outage", inject: (*chaos).bucketOutage},
		{name: "kill-sidecars", inject: killProcesses("sidecar")},
		{name: "kill-keepers", inject: killProcesses("keeper")},
		{name: "kill-plugins", inject: killProcesses("node")},
		{name: "kill-controllers", inject: killProcesses("controller")},
	}
}

// selectedFaults returns the faults that -chaos-faults names.
func selectedFaults(t *testing.T) []fault {
	all := append(chaosFaults(), grayFaults()...)
	if *chaosOnly == "" {
		return all
	}
	var names []string
	for _, f := range all {
		names = append(names, f.name)
	}
	var selected []fault
	for name := range strings.SplitSeq(*chaosOnly, ",") {
		i := slices.Index(names, name)
		require.NotEqual(t, -1, i, "-chaos-faults: unknown fault %q; allowed: %s", name, strings.Join(names, ", "))
		selected = append(selected, all[i])
	}
	return selected
}

// faultsInTurn returns a function that draws the fault of a round. Every third is gray, if both kinds are selected.
func faultsInTurn(random *rand.Rand, seed uint64, all []fault) func(round uint64) fault {
	of := func(gray bool) []fault {
		return slices.DeleteFunc(slices.Clone(all), func(f fault) bool { return f.gray != gray })
	}
	total, gray := newDeck(random, of(false)), newDeck(rand.New(rand.NewPCG(0, seed)), of(true))
	return func(round uint64) fault {
		return either(len(total.all) == 0 || round%3 == 0 && len(gray.all) > 0, gray, total).draw()
	}
}

// control runs bin/cluster.
func (c *chaos) control(args ...string) error { return c.k.cluster(c.t.Context(), args...) }

func nodeFault(begin, end string) func(*chaos, faultTarget) error {
	return func(c *chaos, target faultTarget) error {
		c.excuse(target.node)
		if err := c.control(begin, target.node); err != nil {
			return err
		}
		pause(c.t.Context(), target.lasts)
		return c.control(end, target.node)
	}
}

// blackout cuts the power of all nodes at once, so that only synced data survives.
func (c *chaos) blackout(faultTarget) error {
	c.excuse(allNodes...)
	errs := []error{c.control(append([]string{"node-kill"}, allNodes...)...)}
	for _, node := range allNodes {
		errs = append(errs, c.control("node-up", node))
	}
	return errors.Join(errs...)
}

// visitingNode adds a node, moves a replica of each volume there, and cuts its power during the moves.
// It then evacuates and deletes the node.
func (c *chaos) visitingNode(target faultTarget) error {
	const visitor = "n4"
	c.addEmptyNode(visitor)
	c.await("the keeper of "+visitor, func() bool { return c.readyPods("keeper")[visitor] != nil })
	for _, w := range c.workloads {
		c.must("annotate", "--overwrite", "volumes.remora.dev", w.volume,
			v1alpha1.AnnotationMove+"="+otherThan(c.object(w.volume).Status.OwnerNode)[0]+" "+visitor)
	}
	pause(c.t.Context(), target.lasts/2)
	err := nodeFault("node-kill", "node-up")(c, faultTarget{visitor, target.lasts})
	for _, w := range c.workloads {
		c.must("annotate", "volumes.remora.dev", w.volume, v1alpha1.AnnotationMove+"-")
	}
	c.removeNode(visitor)
	return err
}

// cutConversion fills a new volume until its replicas begin to convert to disk format 2, and then
// causes a blackout. The replicas keep that format without the filler, so later rounds exercise it.
func (c *chaos) cutConversion(target faultTarget) error {
	w := c.newWorkload(workloadKind{claim: true, mount: localMount})
	w.mebibytes = 2048
	c.launch(w)
	c.verify(w)
	c.awaitRedundancy()
	before := c.sealFiles()
	c.must("exec", w.resource(), "-c", "app", "--", "dd", "if=/dev/urandom", "of=/data/filler", "bs=1M", "count=1030", "conv=fsync")
	c.await("a replica of "+w.name+" to get a seal file", func() bool {
		return slices.ContainsFunc(c.sealFiles(), func(file string) bool { return !slices.Contains(before, file) })
	})
	if err := c.blackout(target); err != nil {
		return err
	}
	c.verify(w)
	c.awaitRedundancy()
	c.must("exec", w.resource(), "-c", "app", "--", "sh", "-c", "cat /data/filler >/dev/null")
	c.must("exec", w.resource(), "-c", "app", "--", "rm", "-f", "/data/filler")
	return nil
}

// replaceNode replaces a node with a new one that has the same name and an empty disk.
func (c *chaos) replaceNode(target faultTarget) error {
	c.excuse(target.node)
	c.clusterCommand("node-kill", target.node)
	c.must("delete", "node", target.node, "--ignore-not-found")
	c.must("delete", "pods", "-A", "--force", "--field-selector", "spec.nodeName="+target.node)
	if err := os.RemoveAll(c.dataPath(target.node)); err != nil {
		return err
	}
	pause(c.t.Context(), target.lasts)
	return c.control("node-up", target.node)
}

// restoreEtcd restores a backup that predates the current pods, and then restarts the nodes, as
// Kubernetes requires.
func (c *chaos) restoreEtcd(faultTarget) error {
	c.clusterCommand("etcd-save")
	c.must("delete", "pods", "--all")
	c.verify(c.workloads...)
	c.excuse(allNodes...)
	c.clusterCommand("etcd-restore")
	for _, node := range allNodes {
		c.clusterCommand("node-kill", node)
		c.clusterCommand("node-up", node)
	}
	return nil
}

// drainNode drains a node. The drain may have to wait for replicas, but it must finish.
func (c *chaos) drainNode(target faultTarget) error {
	err := c.space.drainNode(target.node, *waitTimeout)
	_, uncordonErr := c.try("uncordon", target.node)
	return errors.Join(err, uncordonErr)
}

func (c *chaos) apiOutage(target faultTarget) error {
	if err := c.control("api-down"); err != nil {
		return err
	}
	pause(c.t.Context(), target.lasts)
	return c.control("api-up")
}

func (c *chaos) bucketOutage(target faultTarget) error {
	c.bucket.unavailable.Store(true)
	defer c.bucket.unavailable.Store(false)
	pause(c.t.Context(), target.lasts)
	return nil
}

// killProcesses kills the processes that run a subcommand of remora, on one node after another.
func killProcesses(subcommand string) func(*chaos, faultTarget) error {
	script := fmt.Sprintf(`found=1
for p in /proc/[0-9]*; do
	{ IFS= read -rd '' program; IFS= read -rd '' command; } <$p/cmdline || continue
	[[ ${program##*/} == remora* && $program != *init && $command == %s ]] && kill -9 ${p#/proc/} && found=0
done 2>/dev/null
exit $found`, subcommand)
	return func(c *chaos, target faultTarget) error {
		var errs []error
		for _, node := range allNodes {
			if err := c.control("exec", node, "bash", "-c", script); err != nil {
				errs = append(errs, err)
			}
			pause(c.t.Context(), target.lasts/10)
		}
		if len(errs) == len(allNodes) {
			return fmt.Errorf("no node runs remora %s: %w", subcommand, errs[0])
		}
		return nil
	}
}
