package selftest

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cmd/internal/selftest/probe"
	"github.com/remora-storage/remora/internal/finding"
)

const (
	// maxPeers bounds the links that are tested from each node of a large cluster.
	maxPeers = 15
	// parallelNodes bounds the concurrent requests to the API server.
	parallelNodes = 16
	// A disk whose syncs take slowSync gets a warning. From failingSync, Remora may treat it as failed.
	slowSync    = 20 * time.Millisecond
	failingSync = 100 * time.Millisecond
)

// machine holds the measurements of one node.
type machine struct {
	name  string
	sync  probe.Latency
	peers []string     // the nodes that links leads to
	links []probe.Link // from this node
}

// hardware holds the measurements of the usable nodes, sorted by name.
type hardware []machine

func (t *test) measureHardware(ctx context.Context) hardware {
	nodes := t.plan.usable
	h, addresses := make(hardware, len(nodes)), make([]string, len(nodes))
	each := func(ctx context.Context, do func(ctx context.Context, i int, pod string) error) (string, error) {
		all, ctx := errgroup.WithContext(ctx)
		all.SetLimit(parallelNodes)
		for i, node := range nodes {
			all.Go(func() error {
				if err := do(ctx, i, fmt.Sprint("probe-", i)); err != nil {
					return fmt.Errorf("node %s: %w", node, err)
				}
				return nil
			})
		}
		return "", all.Wait()
	}
	t.step(ctx, "nodes", "starting a probe on each node", func(ctx context.Context) (string, error) {
		return each(ctx, func(ctx context.Context, i int, pod string) error {
			started, err := t.box.start(ctx, t.box.nodeProbe(pod, nodes[i]))
			h[i].name, addresses[i] = nodes[i], started.Status.PodIP
			return err
		})
	})
	t.step(ctx, "links", "measuring the links", func(ctx context.Context) (string, error) {
		return each(ctx, func(ctx context.Context, i int, pod string) (err error) {
			to := url.Values{}
			for step := 1; step < len(nodes) && step <= maxPeers; step++ {
				h[i].peers = append(h[i].peers, nodes[(i+step)%len(nodes)])
				to.Add("to", addresses[(i+step)%len(nodes)])
			}
			h[i].links, err = call[[]probe.Link](ctx, t.box, pod, probe.MeasureLinks, to)
			return err
		})
	})
	t.step(ctx, "disks", "measuring the disks", func(ctx context.Context) (string, error) {
		return each(ctx, func(ctx context.Context, i int, pod string) (err error) {
			h[i].sync, err = call[probe.Latency](ctx, t.box, pod, probe.MeasureSync, nil)
			return err
		})
	})
	if !t.failed && ctx.Err() == nil {
		for _, m := range h {
			t.report(m.judgeDisk())
		}
		for _, m := range h {
			t.report(m.judgeLinks()...)
		}
	}
	return h
}

func (m machine) judgeDisk() finding.Finding {
	f := finding.Finding{Level: finding.Fine, About: "disk of " + m.name,
		Text: fmt.Sprintf("a 4 KiB write and its sync take %s (slowest: %s)", formatLatency(m.sync.Median), formatLatency(m.sync.Max))}
	if m.sync.Median < slowSync {
		return f
	}
	f.Level, f.Text = finding.Warns, "slow disk: "+f.Text+", and every commit waits for such a sync"
	f.Fix = "check the disk's health, load and provisioned IOPS, or store replicas on an SSD (docs/operate/disks.md)"
	if m.sync.Median >= failingSync {
		f.Level = finding.Stops
	}
	return f
}

func (m machine) judgeLinks() (findings []finding.Finding) {
	var working []string
	for i, l := range m.links {
		about := fmt.Sprintf("link from %s to %s", m.name, m.peers[i])
		switch l.Fault {
		case "":
			working = append(working, m.peers[i]+" "+formatLatency(l.RoundTrip.Median))
		case probe.LargePackets:
			findings = append(findings, finding.Finding{Level: finding.Stops, About: about,
				Text: fmt.Sprintf("wrong MTU: small packets pass, but those that fill the pod's MTU of %d are dropped in at least one direction", l.MTU),
				Fix:  "lower the MTU of the pod network to that of the path between the nodes, less the overhead of its tunnel or encryption"})
		default:
			findings = append(findings, finding.Finding{Level: finding.Stops, About: about,
				Text: fmt.Sprintf("port %d is blocked: %s", v1alpha1.PeerPort, l.Error),
				Fix: fmt.Sprintf("allow TCP port %d between pods on these nodes, in firewalls, security groups and cluster-wide "+
					"network policies (docs/operate/replication.md#network)", v1alpha1.PeerPort)})
		}
	}
	if len(working) > 0 {
		findings = slices.Insert(findings, 0, finding.Finding{Level: finding.Fine, About: "links from " + m.name,
			Text: "round trip to " + strings.Join(working, ", ")})
	}
	return findings
}

// minCommit returns the shortest possible commit of a pod on the node owner: the time in which a
// quorum of the members can sync and respond. It returns 0 if too few of them were measured.
func (h hardware) minCommit(owner string, members []string) time.Duration {
	find := func(name string) machine {
		if i := slices.IndexFunc(h, func(m machine) bool { return m.name == name }); i >= 0 {
			return h[i]
		}
		return machine{}
	}
	roundTrip := func(from machine, to string) time.Duration {
		if i := slices.Index(from.peers, to); i >= 0 {
			return from.links[i].RoundTrip.Median
		}
		return 0
	}
	var durable []time.Duration
	for _, name := range members {
		m, trip := find(name), cmp.Or(roundTrip(find(owner), name), roundTrip(find(name), owner))
		if m.name != "" && (name == owner || trip > 0) {
			durable = append(durable, trip+m.sync.Median)
		}
	}
	if slices.Sort(durable); len(durable) > len(members)/2 {
		return durable[len(members)/2]
	}
	return 0
}
