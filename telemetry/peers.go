package telemetry

import "sync"

// durations is a non-atomic latency histogram for callers that already hold a lock.
type durations struct {
	buckets Buckets
	sum     uint64 // nanoseconds
}

func (d *durations) observe(nanos int64) {
	n := uint64(max(nanos, 0))
	d.buckets[bucketOfNanos(n)]++
	d.sum += n
}

// peerStats holds the replication and fetch statistics of one peer of a volume.
type peerStats struct {
	id                     uint64
	lastSeen               int64 // time of the peer's last response
	replicate, sync, fetch durations
	fetched                uint64 // bytes
}

// peerTable holds statistics for up to 8 peers, enough for a volume with five replicas plus
// replacements. A new peer evicts the peer with the oldest last response.
type peerTable struct {
	mu    sync.Mutex
	peers [8]peerStats
}

// touch returns the entry of a peer, creating it if needed, and updates its lastSeen time. t.mu
// must be held.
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

// peersByNode returns the statistics of the peers that are still members, by node name. If two
// peers share a node, the one that responded last is returned.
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
