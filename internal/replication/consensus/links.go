package consensus

import (
	"cmp"
	"maps"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"
)

// Raft keeps any leader that exchanges heartbeats with a quorum, even if the owner's records do not
// reach it. Link checks find such a leader (docs/decisions/0072). They run only while work is overdue:
//
//  1. A leader checks each follower that lags or does not respond.
//  2. An owner whose records make no progress checks all members, and those then check their own links.
//  3. A voter is a candidate if the owner reaches it, and it reaches a quorum. If the leader is no
//     candidate, the owner makes one campaign.
//
// The election is an ordinary one, so a wrong result of a check costs only time.

const (
	checkTicks   = 10 // interval between two checks of a link
	overdueTicks = 20 // ticks without progress or a response, after which checks begin
	// linkTimeout is how long a link may pass no check before it counts as failed.
	linkTimeout = 60
	// A link that loses many packets passes some checks. It stays failed for suspectTicks, unless it passes
	// promptChecks in a row, each within checkTicks.
	suspectTicks = 200
	promptChecks = 3
	// maxDeficit is by how many the lost checks of a link may outnumber those that pass.
	maxDeficit = 7
	// avoidTicks is how long leadership does not return to a voter at which the owner has stalled.
	avoidTicks = 1200
	// claimTicks is how long a replica keeps the leadership that it has claimed.
	claimTicks = 100
)

// LinkCheck is a request or a response that the driver pads to the size of a real append.
type LinkCheck struct {
	Response bool
	Tick     uint64 // when the request was sent, on the clock of its sender

	// The other fields describe the sender of this message.
	Stalled              bool // it hosts an owner that makes no progress
	Quorum               bool // its links to a quorum have passed a check
	Term, Last, LastTerm uint64
	Failed               []uint64 // the peers to which its link has failed
}

// link is what a replica has measured of one peer. All times are ticks, and 0 means never.
type link struct {
	responded   uint64    // last response to a heartbeat
	since       uint64    // start of the current series of checks
	response    LinkCheck // to the newest check that has passed
	prompt      int       // consecutive checks that have passed within checkTicks
	deficit     int       // see maxDeficit; a check in flight counts as lost
	failedUntil uint64
}

func (l *link) passed(response LinkCheck, now uint64) {
	if l.prompt++; now > response.Tick+checkTicks || response.Tick != l.response.Tick+checkTicks {
		l.prompt = 0
	} else if l.prompt >= promptChecks {
		l.failedUntil = 0
	}
	l.response, l.deficit = response, max(l.deficit-2, 0)
}

// links is the state of the link checks.
type links struct {
	peers     map[uint64]link
	allUntil  uint64 // all links are checked until this tick
	campaigns int    // requested during the current stall
	nextAt    uint64 // tick of the next campaign; 0 while none would help

	// A stall begins with an overdue record, and ends when none has waited for checkTicks during linkTimeout.
	stallBegan, stallEnds uint64
	cutOffAt              uint64 // the last tick at which failed links left no quorum

	owner      uint64 // the peer that last reported a stall
	avoided    []uint64
	avoidUntil uint64
	claimUntil uint64
}

// FailedLink is a peer with which this replica cannot exchange messages of a real size.
type FailedLink struct {
	Peer uint64
	// Inbound means that Raft messages from the peer still arrive.
	Inbound bool
}

// FailedLinks returns the links that have passed no recent check, in the order of their peers.
func (c *Core) FailedLinks() (failed []FailedLink) {
	for id, l := range c.links.peers {
		if c.ticks < l.failedUntil {
			failed = append(failed, FailedLink{id, c.SilentTicks(id) < linkTimeout})
		}
	}
	slices.SortFunc(failed, func(a, b FailedLink) int { return cmp.Compare(a.Peer, b.Peer) })
	return failed
}

// Claim requests the leadership for this voter, on behalf of writers that cannot reach the leader.
func (c *Core) Claim() {
	c.links.claimUntil = c.ticks + claimTicks
	c.Transfer(c.id)
}

// Avoided returns the voters that must not be given the leadership, because writes would stall there.
func (c *Core) Avoided() []uint64 {
	switch k := &c.links; {
	case c.ticks < k.claimUntil:
		return c.Members().Voters
	case c.ticks < k.avoidUntil && c.SilentTicks(k.owner) < linkTimeout:
		return slices.Concat(k.avoided, c.failedPeers())
	}
	return c.failedPeers()
}

func (c *Core) failedPeers() (ids []uint64) {
	for _, l := range c.FailedLinks() {
		ids = append(ids, l.Peer)
	}
	return ids
}

// Stalled returns the number of ticks for which the owner has made no progress, or only the little that failed
// links allow.
func (c *Core) Stalled() uint64 {
	if k := &c.links; k.stalled(c) && k.cutOffAt > k.stallBegan && c.ticks < k.cutOffAt+suspectTicks {
		return c.ticks - k.stallBegan
	}
	return c.Undecided()
}

func (k *links) stalled(c *Core) bool { return c.ticks < k.stallEnds }

// peers returns the other members, in ascending order.
func (c *Core) peers() []uint64 {
	m := c.Members()
	all := slices.Concat(m.Voters, m.VotersOutgoing, m.Learners)
	slices.Sort(all)
	return slices.DeleteFunc(slices.Compact(all), func(id uint64) bool { return id == c.id })
}

// observe records a peer's response to this leader.
func (k *links) observe(c *Core, m *pb.Message) {
	if m.Type == pb.MsgHeartbeatResp {
		l := k.peers[m.From]
		l.responded = c.ticks
		k.peers[m.From] = l
	}
}

func (k *links) tick(c *Core) {
	switch waited := c.Undecided(); {
	case k.stalled(c) && waited >= checkTicks:
		k.stallEnds = c.ticks + linkTimeout
	case waited >= overdueTicks:
		k.stallBegan, k.stallEnds, k.campaigns, k.nextAt = c.ticks-waited, c.ticks+linkTimeout, 0, 0
	}
	if c.ticks%checkTicks != 0 || c.Alone() {
		return
	}
	k.sendChecks(c, k.stalled(c) || c.ticks < k.allUntil)
	if !c.isQuorum(func(id uint64) bool { return c.ticks >= k.peers[id].failedUntil }) {
		k.cutOffAt = c.ticks
	}
	if k.stalled(c) {
		k.replaceLeader(c)
	}
}

// sendChecks checks all links, or those to the followers whose work is overdue.
func (k *links) sendChecks(c *Core, all bool) {
	var overdue []uint64
	settled, peers := c.hints.settled(c), c.peers()
	c.EachFollower(func(id, match uint64) {
		if match < settled || c.ticks >= k.peers[id].responded+overdueTicks {
			overdue = append(overdue, id)
		}
	})
	maps.DeleteFunc(k.peers, func(id uint64, _ link) bool { return !slices.Contains(peers, id) })
	for _, id := range peers {
		l := k.peers[id]
		if l.since = cmp.Or(l.since, c.ticks); !all && !slices.Contains(overdue, id) {
			l.since, l.deficit = 0, 0
		} else if c.ticks >= max(l.since, l.response.Tick)+linkTimeout || l.deficit == maxDeficit {
			l.failedUntil, l.prompt = c.ticks+suspectTicks, 0
		}
		// A link on which even heartbeats fail needs no check.
		if all || (l.since != 0 || c.ticks < l.failedUntil) && c.ticks < l.responded+overdueTicks {
			k.send(c, id, LinkCheck{Tick: c.ticks})
			l.deficit = min(l.deficit+1, maxDeficit)
		}
		k.peers[id] = l
	}
}

func (k *links) send(c *Core, to uint64, m LinkCheck) {
	k.describe(c, &m)
	c.out = append(c.out, Message{To: to, From: c.id, LinkCheck: &m})
}

// describe sets the fields of m that describe this replica.
func (k *links) describe(c *Core, m *LinkCheck) {
	m.Stalled, m.Term, m.Last = k.stalled(c), c.term, c.log.last()
	m.LastTerm, _ = c.log.Term(m.Last)
	m.Quorum = c.isQuorum(func(id uint64) bool { return id == c.id || k.works(c, id) })
	m.Failed = c.failedPeers()
}

func (k *links) works(c *Core, peer uint64) bool {
	passed := k.peers[peer].response.Tick
	return passed != 0 && c.ticks < passed+linkTimeout && c.ticks >= k.peers[peer].failedUntil
}

// step processes a request or a response. A replica that was removed gets no response, so that its
// owner cannot disturb the group.
func (k *links) step(c *Core, from uint64, m LinkCheck) {
	if from != c.leader && !slices.Contains(c.peers(), from) {
		return
	}
	if l := k.peers[from]; !m.Response {
		k.send(c, from, LinkCheck{Response: true, Tick: m.Tick})
	} else if l.response.Tick < m.Tick && m.Tick <= c.ticks { // an earlier process had another clock
		l.passed(m, c.ticks)
		k.peers[from] = l
	}
	if !m.Stalled {
		return
	}
	k.allUntil = c.ticks + linkTimeout
	if len(m.Failed) > 0 && !slices.Contains(m.Failed, c.id) {
		if k.owner, k.avoided, k.avoidUntil = from, m.Failed, c.ticks+avoidTicks; !m.Quorum {
			k.avoided = append(k.avoided, from)
		}
	}
}

// replaceLeader makes a candidate campaign, unless the leader is one, or all voters are alike. It tries
// the candidates in turn, beginning with the most complete log.
func (k *links) replaceLeader(c *Core) {
	var own LinkCheck
	k.describe(c, &own)
	m, reports, term := c.Members(), map[uint64]LinkCheck{}, c.term
	voters := slices.Compact(slices.Sorted(slices.Values(slices.Concat(m.Voters, m.VotersOutgoing))))
	for _, id := range voters {
		if r := k.peers[id].response; id == c.id && own.Quorum {
			reports[id] = own
		} else if k.works(c, id) && r.Quorum {
			reports[id], term = r, max(term, r.Term)
		}
	}
	if _, suits := reports[c.leader]; suits || len(reports) == 0 || len(reports) == len(voters) {
		k.nextAt = 0
		return
	}
	// At the end of a partition, the links return one by one.
	if k.nextAt = cmp.Or(k.nextAt, c.ticks+linkTimeout); c.ticks < k.nextAt {
		return
	}
	candidates := slices.SortedFunc(maps.Keys(reports), func(a, b uint64) int {
		return cmp.Or(cmp.Compare(reports[b].LastTerm, reports[a].LastTerm),
			cmp.Compare(reports[b].Last, reports[a].Last), cmp.Compare(a, b))
	})
	to := candidates[k.campaigns%len(candidates)]
	k.campaigns++
	k.nextAt = c.ticks + linkTimeout*uint64(min(k.campaigns, 10))
	c.logger.Warn("writes do not reach a quorum through the leader; requesting an election", "term", term+2)
	// Only a follower obeys this message, and the higher term makes its recipient one.
	request := pb.Message{Type: pb.MsgTimeoutNow, To: to, From: c.id, Term: term + 1}
	if to == c.id {
		_ = c.raw.Step(request) // Raft rejects only local messages and responses
	} else {
		c.out = append(c.out, Message{To: to, From: c.id, Raft: &request})
	}
}
