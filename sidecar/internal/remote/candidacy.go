package remote

import (
	"cmp"
	"maps"
	"sync"
	"time"
)

const (
	// claimStep separates the claims of two keepers, so that the first can succeed before the second begins.
	claimStep = 1500 * time.Millisecond
	// complaintGap is the longest interval within one series of complaints.
	complaintGap = 3 * lastRedial
	// claimMemory is how long a keeper remembers that it has owned the volume, or has claimed it.
	claimMemory = 2 * time.Minute
	// maxClaimDelay is the interval at which the ownership rotates if no keeper suits all clients.
	maxClaimDelay = time.Minute
	// A takeover makes all clients reconnect, which can overload the next owner in turn. Each client beyond
	// fewClients therefore delays a claim by delayPerClient.
	fewClients     = 5
	delayPerClient = 250 * time.Millisecond
)

// Candidacy decides when a keeper claims the leadership, and thereby the ownership, for a client that
// cannot reach the leader. A keeper that has recently owned the volume goes last, because another client may
// be unable to reach it. The ownership thus settles where all clients reach it.
//
// Its zero value is ready for use, and it is safe for concurrent use.
type Candidacy struct {
	mu             sync.Mutex
	leader         uint64
	series         map[string]series // of complaints about leader, by pod
	owned, claimed time.Time
	claims         int // recent ones
}

// series holds the times of a client's first and latest complaint without a gap.
type series struct{ first, last time.Time }

// Group describes a volume at the time of a complaint.
type Group struct {
	Self, Leader uint64
	Voters       []uint64
	Clients      int
}

// Resigned records that this keeper has stopped owning the volume.
func (c *Candidacy) Resigned() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.owned = time.Now()
}

// Complaint records that the client in a pod cannot reach the leader, and reports whether this replica must
// claim the leadership now. Brief failures of different clients do not add up.
func (c *Candidacy) Complaint(pod string, g Group) (claim bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	if g.Leader != c.leader || c.series == nil {
		c.leader, c.series = g.Leader, map[string]series{}
	}
	maps.DeleteFunc(c.series, func(_ string, s series) bool { return now.Sub(s.last) > complaintGap })
	s := series{first: cmp.Or(c.series[pod].first, now), last: now}
	if c.series[pod] = s; now.Sub(c.claimed) > claimMemory {
		c.claims = 0
	}
	delay := claimStep/2 + time.Duration(max(g.Clients-fewClients, 0))*delayPerClient
	for _, id := range g.Voters {
		if id != g.Leader && id < g.Self {
			delay += claimStep
		}
		if id != g.Leader && now.Sub(c.owned) < claimMemory {
			delay += claimStep
		}
	}
	// Two claims in a row can have independent causes.
	if now.Sub(s.first) < min(delay<<min(max(c.claims-1, 0), 8), maxClaimDelay) {
		return false
	}
	c.series, c.claimed, c.claims = nil, now, c.claims+1
	return true
}
