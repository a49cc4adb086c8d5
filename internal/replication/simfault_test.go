package replication

import (
	mrand "math/rand/v2"
	"slices"
	"time"

	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/internal/faultfs"
)

// simPlan holds the parameters that a seed determines in advance. Each run gets only some kinds of
// faults, so that one kind does not mask another.
type simPlan struct {
	nodes                       int
	duration, faultEvery        time.Duration
	tick, latency, lag          time.Duration
	applyLag, restart, syncTime time.Duration
	writeEvery, openTimeout     time.Duration
	fsync                       float64
	loss, repeat, late          float64
	reorder, replaceNode        bool  // reorder messages; replace replicas
	witness                     bool  // the last node is a witness
	keepBytes                   int64 // PeersConfig.KeepBytes
	logBytes                    int64 // PeersConfig.LogBytes
	retainBytes                 int64 // PeersConfig.RetainBytes
	disks                       int   // 1: bit rot; 2: bit rot and full disks
	// resize the group (without a witness), lose quorum, corrupt metadata, return old disks
	changes                     bool
	beside                      bool          // a single-member neighbor group shares each node's disk
	slow, drill                 bool          // slow followers; a drill after the faults
	downloadEvery               time.Duration // per chunk of a lazy restore; 0 if the volume starts empty
	kinds                       []string
	key                         []byte
	checkpointBytes, placeBytes int64
}

func (p *simPlan) has(kind string) bool { return slices.Contains(p.kinds, kind) }

var simKinds = []string{"crash", "crash at a call", "kill", "all crash", "isolate", "split", "one way", "slow disk", "fsync error", "freeze", "clock jump",
	"takeover", "orderly stop", "transfer"}

func drawPlan(rng *mrand.Rand) simPlan {
	ms := func(of ...int) time.Duration { return time.Duration(of[rng.IntN(len(of))]) * time.Millisecond }
	some := func(of ...float64) float64 { return of[rng.IntN(len(of))] }
	p := simPlan{retainBytes: -1, nodes: []int{3, 3, 3, 3, 3, 3, 5, 2}[rng.IntN(8)], duration: ms(3000, 4000, 6000), faultEvery: ms(150, 300, 500, 800), tick: ms(10),
		latency: ms(1, 1, 3, 10), lag: ms(1, 1, 10), applyLag: ms(1, 5, 5, 50, 500), restart: ms(10, 100, 500, 1000), syncTime: ms(1, 1, 2, 10),
		writeEvery: ms(10, 20, 50), openTimeout: ms(1000, 2000), fsync: some(0.05, 0.3, 0.7, 1), loss: some(0, 0, 0.01, 0.1), repeat: some(0, 0, 0.05),
		late: some(0, 0, 0.01, 0.1), reorder: rng.IntN(2) == 0, checkpointBytes: int64(64+rng.IntN(500)) << 10, placeBytes: []int64{-1, 4096, 4096, 8192}[rng.IntN(4)]}
	for _, k := range simKinds {
		if rng.IntN(5) < 2 {
			p.kinds = append(p.kinds, k)
		}
	}
	if rng.IntN(4) > 0 {
		p.key = make([]byte, seal.KeySize)
		_, _ = (&simReader{r: rng}).Read(p.key)
	}
	return p
}

// drawLater chooses further parameters by hashing the seed instead of using the random number
// generator, so that the other parameters of existing seeds stay the same.
func (p *simPlan) drawLater(seed uint64) {
	p.witness = mix(seed, 8)%3 == 0 && p.nodes == 3
	if p.changes = mix(seed, 8)%2 == 0 && !p.witness; p.changes {
		p.replaceNode = true
		if mix(seed, 9)%3 == 0 {
			p.nodes = 1
			p.downloadEvery = []time.Duration{0, 300 * time.Millisecond, time.Second}[mix(seed, 40)%3]
		}
	}
	if p.witness && mix(seed, 14)%2 == 0 {
		p.changes, p.replaceNode = true, true
	}
	// A low witness limit causes the eviction of members that are down for a while.
	if p.witness && p.replaceNode && mix(seed, 12)%2 == 0 {
		p.keepBytes = int64(4+mix(seed, 13)%60) << 10
	}
	p.retainBytes = []int64{-1, -1, 0, 48 << 10}[mix(seed, 31)%4] // without a retained log, state transfers happen
	p.slow, p.drill = mix(seed, 32)%3 == 0, mix(seed, 33)%4 == 0 || *simDrills
	p.beside = mix(seed, 10)%4 == 0
	if mix(seed, 11)%10 == 0 {
		p.disks = max(p.disks, 1)
	}
}

// losses returns the maximum number of membership changes in a run.
func (p *simPlan) losses() int {
	if p.changes {
		return 8
	}
	return 3
}

// faultSoon injects a random fault and schedules the next one.
func (s *sim) faultSoon() {
	if s.healing {
		return
	}
	s.after(s.between(s.plan.faultEvery/4, s.plan.faultEvery*7/4), s.faultSoon)
	if len(s.plan.kinds) == 0 {
		return
	}
	kind := s.plan.kinds[s.rng.IntN(len(s.plan.kinds))]
	n := s.nodes[s.rng.IntN(len(s.nodes))]
	if o := s.owner; o != nil && s.chance(0.3) {
		n = o.l.n
	}
	if s.plan.replaceNode && s.chance(0.2) {
		if s.plan.changes {
			s.changeMembers(n)
		} else {
			s.replaceNode(n)
		}
		return
	}
	l := n.life
	running := l != nil && l.opened.Load() && !l.closing.Load()
	switch kind {
	case "all crash":
		s.crashAll()
	case "isolate", "split", "one way":
		s.partition(kind, n.id)
	case "takeover":
		if s.owner != nil && s.owner.opened.Load() {
			s.fault("takeover", "epoch %d", s.epoch+1)
			s.takeOver()
		}
	case "clock jump":
		s.fault(kind, "node %d", n.id)
		for range 5 + s.rng.IntN(60) {
			s.tick(n)
		}
	default:
		if running {
			s.faultAt(kind, n, l)
		}
	}
}

// faultAt injects a fault into a running process.
func (s *sim) faultAt(kind string, n *simNode, l *simLife) {
	switch kind {
	case "crash", "kill":
		cut := simCut(s.rng)
		if kind == "kill" {
			cut = faultfs.Killed
		}
		s.fault(kind+": "+cut.String(), "node %d", n.id)
		s.crashNow(l, cut)
		s.restart(n)
	case "crash at a call":
		l.mu.Lock()
		l.crashAt, l.crashCut, l.after = l.ops+1+s.rng.IntN(40), simCut(s.rng), s.chance(0.5)
		l.mu.Unlock()
	case "slow disk":
		s.fault(kind, "node %d", n.id)
		n.slow.Store(int64(s.between(10*time.Millisecond, 400*time.Millisecond)))
		s.after(s.between(200*time.Millisecond, 2*time.Second), func() { n.slow.Store(0) })
	case "fsync error":
		l.mu.Lock()
		l.failIn = 1 + s.rng.IntN(20)
		l.mu.Unlock()
	case "freeze":
		n.freeze(s.between(50*time.Millisecond, 2*time.Second))
		s.fault(kind, "node %d for %v", n.id, n.thaws())
	case "orderly stop":
		s.stop(l)
	case "transfer":
		to := s.nodes[s.rng.IntN(len(s.nodes))].id
		g := l.group
		if g.log.Status().Leads && to != n.id {
			g.HandOver(to)
		}
		s.fault(kind, "node %d to %d", n.id, to)
	}
}

// crashAll simulates a power failure or a process crash on all nodes at once.
func (s *sim) crashAll() {
	cut := simCut(s.rng)
	s.fault("all crash: "+cut.String(), "")
	for _, n := range s.nodes {
		if n.life != nil {
			s.crashNow(n.life, cut)
			s.restart(n)
		}
	}
}

// partition blocks some network links for a while.
func (s *sim) partition(kind string, id uint64) {
	s.fault(kind, "node %d", id)
	side := map[uint64]bool{id: true}
	if kind == "split" {
		for _, n := range s.nodes {
			side[n.id] = s.chance(0.5)
		}
	}
	in, out := true, true
	if kind == "one way" {
		in = s.chance(0.5)
		out = !in
	}
	var cut []*simLink
	s.mu.Lock()
	for _, a := range s.nodes {
		for _, b := range s.nodes {
			if side[a.id] && !side[b.id] && out || !side[a.id] && side[b.id] && in {
				l := s.link(a.id, b.id)
				l.cut = true
				cut = append(cut, l)
			}
		}
	}
	s.mu.Unlock()
	s.after(s.between(50*time.Millisecond, 2*time.Second), func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		for _, l := range cut {
			l.cut = false
		}
	})
}
