package top

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/remora-storage/remora/telemetry"
)

// Finding is something that is wrong with a volume, in words.
type Finding struct {
	Cause string `json:"cause"`          // a value of remora.waited_for, or full, hang, peer_silent
	Node  string `json:"node,omitempty"` // of the peer
	Text  string `json:"text"`
}

const (
	slowBucket     = 15          // of telemetry.Buckets: those above it are slow
	stallThreshold = time.Second // for a request that hangs, and a peer that is silent
)

// Slow is the time above which a request or an answer can be a finding.
const Slow = time.Microsecond << slowBucket

var causeTexts = map[string]string{
	"cpu":       "the sidecar is starved of CPU: check the node's load and the container's CPU limit",
	"queue":     "requests wait for space in the log, or for each other",
	"disk":      "the disk of the pod's node is slow",
	"peer_disk": "requests wait for the disk of a peer",
	"peer":      "requests wait for a response from a peer",
	"election":  "requests wait for a leader: a majority of the replicas was unavailable",
	"fetch":     "reads wait for content from a peer",
	"bucket":    "reads wait for the bucket",
	"throttle":  "writes are throttled so that a lagging replica stays in sync: check its node's disk, network and CPU",
}

// findings has first what programs feel, then the peers that the others make up for. slowTime is that of the
// slow requests of the interval.
func (v Volume) findings(interval, slowTime time.Duration) []Finding {
	all := []Finding{}
	if v.Errors["ENOSPC"] > 0 {
		all = append(all, Finding{Cause: "full", Text: "the volume or one of its disks is full: writes fail with ENOSPC"})
	}
	if f := v.InFlight; f.Oldest >= stallThreshold {
		text := fmt.Sprintf("a request hangs: %s, for %s", f.OldestOp, Short(f.Oldest))
		if why := causeTexts[f.OldestWaitsFor]; why != "" {
			text += "; " + why
		}
		all = append(all, Finding{Cause: "hang", Text: text})
	}
	starved := false
	if causes := v.Causes(); len(causes) > 0 && 4*slowTime.Seconds()*v.WaitedFor[causes[0]] >= interval.Seconds() {
		all = append(all, Finding{Cause: causes[0], Text: cmp.Or(causeTexts[causes[0]], causes[0])})
		starved = causes[0] == "cpu"
	}
	for _, p := range v.Peers {
		if f, ok := p.finding(v); ok && !(starved && f.Cause == "peer") { // a starved sidecar reads answers late
			all = append(all, f)
		}
	}
	return all
}

func (p Peer) finding(v Volume) (f Finding, found bool) {
	// Peers are asked only when something changes: one is silent if another went on answering.
	answersOn := func(o Peer) bool { return o.Answers > 2 && p.Silent-o.Silent >= stallThreshold }
	switch {
	case p.Answers == 0 && (slices.ContainsFunc(v.Peers, answersOn) || v.syncHangs()):
		f.Cause, f.Text = "peer_silent", fmt.Sprintf("the peer on %s has not responded for %s", p.Node, Short(p.Silent))
	case p.DiskP50 >= Slow:
		f.Cause, f.Text = "peer_disk", fmt.Sprintf("the disk of %s is slow: a sync takes about %s", p.Node, Short(p.DiskP50))
	case p.P50 >= Slow && p.P50 >= 4*p.DiskP50:
		f.Cause = "peer"
		f.Text = fmt.Sprintf("the network to %s, or the peer there, is slow: a response takes about %s",
			p.Node, Short(p.P50))
	}
	f.Node = p.Node
	return f, f.Cause != ""
}

func (v Volume) syncHangs() bool {
	return v.InFlight.OldestOp == "fsync" && v.InFlight.Oldest >= stallThreshold
}

// Causes are those with at least a hundredth of the time, the largest first.
func (v Volume) Causes() []string {
	causes := slices.Sorted(maps.Keys(v.WaitedFor))
	slices.SortStableFunc(causes, func(a, b string) int { return cmp.Compare(v.WaitedFor[b], v.WaitedFor[a]) })
	return slices.DeleteFunc(causes, func(c string) bool { return v.WaitedFor[c] < 0.01 })
}

// timeOfSlow estimates by the middle of each bucket.
func timeOfSlow(b telemetry.Buckets) (sum time.Duration) {
	for i := slowBucket + 1; i < len(b); i++ {
		sum += time.Duration(b[i]) * (time.Microsecond << i) * 3 / 4
	}
	return sum
}
