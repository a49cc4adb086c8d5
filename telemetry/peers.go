package telemetry

import "sync"

// durations is a histogram for who holds a lock anyway.
type durations struct {
	buckets Buckets
	sum     uint64 // nanoseconds
}

func (d *durations) observe(nanos int64) {
	n := uint64(max(nanos, 0))
	d.buckets[bucketOfNanos(n)]++
	d.sum += n
}

// peerStats is what one peer has done for a volume.
type peerStats struct {
	id                     uint64
	lastSeen               int64 // when last
	replicate, sync, fetch durations
	fetched                uint64 // bytes
}

// peerTable has room for the peers of five copies and their replacements. Who was silent longest makes room.
type peerTable struct {
	mu    sync.Mutex
	peers [8]peerStats
}

// heardFrom returns the entry of a peer. t.mu is held.
func (t *peerTable) touch(id uint64, now int64) *peerStats {
	oldest := &t.peers[0]
	for i := range t.peers {
		p := &t.peers[i]
		if p.id == id {
			p.lastSeen = max(p.lastSeen, now)
			return p
		}
		if p.lastSeen < oldest.lastSeen {
			oldest = p
		}
	}
	*oldest = peerStats{id: id, lastSeen: now}
	return oldest
}

func (t *peerTable) acked(ack Part) {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.touch(ack.Peer, ack.End)
	p.replicate.observe(ack.End - ack.Start)
	if ack.Synced > 0 {
		p.sync.observe(ack.Synced)
	}
}

func (t *peerTable) fetched(peer uint64, took interval, bytes int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.touch(peer, took.end)
	p.fetch.observe(took.length())
	p.fetched += uint64(bytes)
}

// peersByNode are the peers that are still members; of two on one node, that which was heard last.
func (v *VolumeRecorder) peersByNode() map[string]*peerStats {
	v.peers.mu.Lock()
	all := v.peers.peers
	v.peers.mu.Unlock()
	nodes, byNode := v.r.nodes(v.name), map[string]*peerStats{}
	for i, p := range all {
		if node, ok := nodes[p.id]; ok && (byNode[node] == nil || byNode[node].lastSeen < p.lastSeen) {
			byNode[node] = &all[i]
		}
	}
	return byNode
}
