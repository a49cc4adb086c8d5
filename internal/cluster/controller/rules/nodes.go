package rules

import (
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/internal/cluster/internal/delivery"
	"github.com/remora-storage/remora/volume/health"
)

// minSilence is how long all keepers must have received nothing from a node before it can be
// considered lost. Half of LostAfter applies if that is shorter.
const minSilence = 10 * time.Second

// nodeHealth is computed by classifyNodes at the start of a pass, and is read-only afterward.
type nodeHealth struct {
	suspect, lost map[string]bool // sets of node names
	suspended     bool            // too many nodes appear lost, so failover is suspended
	isolated      bool            // most reports are missing because of this controller; implies suspended
	lostZone      string
}

// classifyNodes finds the lost nodes. A node is lost if two failure signals agree: its Lease is not
// being renewed, and no keeper receives traffic from it. A node becomes suspect after 60% of
// LostAfter, so that the next pod already avoids it.
func (p *pass) classifyNodes() {
	p.suspect, p.lost = map[string]bool{}, map[string]bool{}
	silence := map[string]time.Duration{}
	for _, n := range p.Nodes {
		if n.Report == nil {
			continue
		}
		for other, silent := range n.Report.Silent {
			if least, seen := silence[other]; !seen || silent < least {
				silence[other] = silent
			}
		}
	}
	p.forgetContacts()
	if p.findOutage(); p.suspended {
		return
	}
	for name, silent := range silence {
		if silent >= min(minSilence, p.LostAfter/2) {
			p.lost[name] = p.leaseStale(name, p.LostAfter)
			if p.lost[name] {
				p.lasted(0, fact{what: "lost", of: name})
			}
			// Followers do not exchange messages, so silence alone does not make a healthy node
			// suspect.
			p.suspect[name] = p.lost[name] || p.Nodes[name].Report == nil && p.leaseStale(name, p.doubtfulAfter())
		}
	}
}

// doubtfulAfter is shorter than LostAfter, because nodes that failed together renewed their Leases at different
// times.
func (c *Config) doubtfulAfter() time.Duration { return c.LostAfter * 6 / 10 }

// LostSince returns when a node was declared lost, or the zero time if it is not lost.
func (d *Decider) LostSince(node string) time.Time { return d.since[fact{what: "lost", of: node}] }

// leaseStale checks the first failure signal: the node's Lease has not been renewed for d, or the
// node was deleted or marked out of service.
func (p *pass) leaseStale(name string, d time.Duration) bool {
	n := p.Nodes[name]
	return n.Object == nil || n.tainted(corev1.TaintNodeOutOfService) ||
		p.lasted(d, fact{"lease", name, n.Renewed.UnixMicro()})
}

// forgetContacts deletes the contacts of nodes that have left the cluster, so that peers stop
// trusting their CAs. A node that rejoins publishes its contact again.
func (p *pass) forgetContacts() {
	for _, m := range p.Contacts {
		node := health.ParseContact(m.Name, nil).Node
		if p.Nodes[node].Object == nil && p.lasted(p.ReplaceAfter, fact{what: "gone", of: node}) {
			p.do(Delete, delivery.Requests{}.ConfigMap(m.Namespace, node), Event{}) // and with it the node's keys
			p.do(Delete, m, Event{})
		}
	}
}
