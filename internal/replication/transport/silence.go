package transport

import (
	"time"
)

// markSeen records that a process on the peer's node has just connected or pinged.
func (t *Transport) markSeen(peer Identity) { t.lastSeen.Store(peer.Node, time.Now()) }

// Silence returns the time since any process on the node last connected or pinged. If none has, it
// returns the time since the transport was opened.
func (t *Transport) Silence(node string) time.Duration {
	last, _ := t.lastSeen.LoadOrStore(node, t.opened)
	return time.Since(last.(time.Time))
}
