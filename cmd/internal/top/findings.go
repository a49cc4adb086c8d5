package top

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/volume/health"
)

// Finding describes a problem with a volume.
type Finding struct {
	Cause string `json:"cause"`          // a value of remora.waited_for, or full, hang, cpu_limit, peer_silent or small_files
	Node  string `json:"node,omitempty"` // node of the affected peer
	Text  string `json:"text"`
}

const (
	// slowBucket is the index in telemetry.Buckets above which latencies count as slow.
	slowBucket = 15
	// stallThreshold is the time after which a request counts as hung, or a peer as silent.
	stallThreshold = time.Second
	// manyNames is the number of files and directories per second that makes a small-file workload.
	manyNames = 500
	// manyWrites is the same for writes of less than smallWrite bytes, each of which replicates a whole block.
	manyWrites = 2000
	smallWrite = 2048
)

// SmallFiles is the cause of the finding that suggests a block-backed volume.
const SmallFiles = "small_files"

// Slow is the latency above which a request or a peer's response can cause a finding.
const Slow = time.Microsecond << slowBucket

var causeTexts = map[string]string{
	"cpu":        "the sidecar is starved of CPU: check the node's load and the container's CPU limit",
	"queue":      "requests wait for space in the log, or for each other",
	"disk":       "the disk of the pod's node is slow",
	"peer_disk":  "requests wait for the disk of a peer",
	"peer":       "requests wait for a response from a peer",
	"election":   "requests wait for a leader: a majority of the replicas was unavailable",
	"fetch":      "reads wait for content from a peer",
	"bucket":     "reads wait for the bucket",
	"throttle":   "writes are throttled so that a lagging replica stays in sync: check its node's disk, network and CPU",
	"limit":      "requests wait for the volume's I/O limits: see status.limits of its Volume",
	"fair_share": "writes are slowed to this namespace's fair share of a saturated disk",
	"client":     "changes wait for a pod of the shared volume to drop its cache: their traces name the pod",
}

// findings returns the problems that applications notice, followed by slow peers that the other
// replicas compensate for. slowTime is the total duration of the slow requests in the interval.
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
	starved := v.Throttled >= health.NotableThrottling
	if starved {
		all = append(all, Finding{Cause: "cpu_limit", Text: fmt.Sprintf("the sidecar was throttled by its CPU limit in %d%% of "+
			"the recent scheduling periods: raise sidecar.resources in the VolumeClass", v.Throttled)})
	}
	if causes := v.Causes(); len(causes) > 0 && 4*slowTime.Seconds()*v.WaitedFor[causes[0]] >= interval.Seconds() {
		all = append(all, Finding{Cause: causes[0], Text: cmp.Or(causeTexts[causes[0]], causes[0])})
		starved = starved || causes[0] == "cpu"
	} else if len(causes) > 0 && (causes[0] == "limit" || causes[0] == "fair_share") { // many short waits
		all = append(all, Finding{Cause: causes[0], Text: causeTexts[causes[0]]})
	}
	for _, p := range v.Peers {
		// A CPU-starved sidecar reads responses late, which makes healthy peers look slow.
		if f, ok := p.finding(v); ok && !(starved && f.Cause == "peer") {
			all = append(all, f)
		}
	}
	if work := v.smallChanges(); len(all) == 0 && work != "" {
		all = append(all, Finding{Cause: SmallFiles,
			Text: work + ", and few are synced: if only one pod uses the volume, that is faster on the StorageClass remora-block"})
	}
	return all
}

// smallChanges describes the requests that the page cache of a block-backed volume would merge. It returns
// "" if there are few of them.
func (v Volume) smallChanges() string {
	names, writes, syncs := v.rateOf("create", "mkdir", "unlink", "rmdir"), v.rateOf("write"), v.rateOf("fsync")
	var written float64
	for _, d := range v.Directories {
		written += float64(d.Written)
	}
	switch {
	case names >= manyNames && syncs < names/10:
		return fmt.Sprintf("%.0f files are created or removed per second", names)
	case writes >= manyWrites && syncs < writes/100 && written > 0 && written < writes*smallWrite:
		return fmt.Sprintf("%.0f writes of about %.0f bytes are made per second", writes, written/writes)
	}
	return ""
}

// rateOf returns the requests per second of the given operations.
func (v Volume) rateOf(ops ...string) (sum float64) {
	for _, op := range v.Ops {
		if slices.Contains(ops, op.Op) {
			sum += op.PerSecond
		}
	}
	return sum
}

func (p Peer) finding(v Volume) (f Finding, found bool) {
	// Peers receive requests only when the volume changes, so a peer counts as silent only if
	// another peer kept responding or an fsync hangs.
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

// Causes returns the wait causes that account for at least 1% of request time, largest first.
func (v Volume) Causes() []string {
	causes := slices.Sorted(maps.Keys(v.WaitedFor))
	slices.SortStableFunc(causes, func(a, b string) int { return cmp.Compare(v.WaitedFor[b], v.WaitedFor[a]) })
	return slices.DeleteFunc(causes, func(c string) bool { return v.WaitedFor[c] < 0.01 })
}

// timeOfSlow estimates the total duration of the slow requests from the midpoint of each histogram
// bucket.
func timeOfSlow(b telemetry.Buckets) (sum time.Duration) {
	for i := slowBucket + 1; i < len(b); i++ {
		sum += time.Duration(b[i]) * (time.Microsecond << i) * 3 / 4
	}
	return sum
}
