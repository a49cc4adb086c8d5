package remote

import (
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
)

// Candidacy decides when a keeper claims the leadership, and thereby the ownership, for a client that
// cannot reach the leader. A keeper that has recently owned the volume goes last, because another client may
// be unable to reach it. The ownership thus settles where all clients reach it.
//
// Its zero value is ready for use, and it is safe for concurrent use.
type Candidacy struct {
	mu             sync.Mutex
	leader         uint64
	first, last    time.Time // of the current series of complaints
	owned, claimed time.Time
	claims         int // recent ones
}

// Resigned records that this keeper has stopped owning the volume.
func (c *Candidacy) Resigned() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.owned = time.Now()
}

// Complaint records that a client cannot reach the leader, and reports whether the replica self must claim
// the leadership now.
func (c *Candidacy) Complaint(self, leader uint64, voters []uint64) (claim bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	if leader != c.leader || now.Sub(c.last) > complaintGap {
		c.leader, c.first = leader, now
	}
	if c.last = now; now.Sub(c.claimed) > claimMemory {
		c.claims = 0
	}
	delay := claimStep / 2
	for _, id := range voters {
		if id != leader && id < self {
			delay += claimStep
		}
		if id != leader && now.Sub(c.owned) < claimMemory {
			delay += claimStep
		}
	}
	// Two claims in a row can have independent causes.
	if now.Sub(c.first) < min(delay<<min(max(c.claims-1, 0), 8), maxClaimDelay) {
		return false
	}
	c.first, c.claimed, c.claims = now, now, c.claims+1
	return true
}
