package transport

import (
	"time"
)

// hear notes a sign of life of a peer's node.
func (t *Transport) markSeen(peer Identity) { t.lastSeen.Store(peer.Node, time.Now()) }

// Silence is for how long no process of a node has connected or pinged; at most since this transport was
// opened.
func (t *Transport) Silence(node string) time.Duration {
	last, _ := t.lastSeen.LoadOrStore(node, t.opened)
	return time.Since(last.(time.Time))
}
