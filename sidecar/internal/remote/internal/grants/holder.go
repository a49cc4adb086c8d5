package grants

import (
	"slices"
	"time"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
)

// Holder is one cache of a client. Its methods are safe for concurrent use.
type Holder struct {
	t      *Table
	client *cachefs.Client
	index  int
	wake   chan struct{}

	// The remaining fields are guarded by t.mu.
	open                 bool // recalls can be sent; the lease may outlast that
	hasGrants            bool
	leaseEnd, penaltyEnd time.Duration
	outbox               Outbox
	pending              []recall      // oldest first
	progress             chan struct{} // see Blocker; nil if nobody waits
}

// recall stands for the recalls of one change that one holder has not acknowledged.
type recall struct {
	before   Change // this change, and all later ones, wait for it
	count    uint64 // Outbox.Count with its last inode
	deadline time.Duration
	long     bool // it is a failure of the client if the deadline passes
}

// Renewal is the response to a client's request for a lease.
type Renewal uint8

// The responses.
const (
	NotAsked Renewal = iota
	Renewed
	Refused
)

// Outbox is what must be sent to a client, in the order of its fields.
type Outbox struct {
	Recalls []meta.Ino
	Count   uint64 // number of recalls so far, which the client acknowledges
	Renewal Renewal
}

// Reopen replaces the holder with one that can get grants and leases. The client must have dropped its earlier
// cache. Reopen returns nil if the holder was replaced or removed before.
func (h *Holder) Reopen() *Holder {
	h.t.mu.Lock()
	defer h.t.mu.Unlock()
	if h.t.holders[h.index] != h {
		return nil
	}
	next := h.t.replace(h.client)
	next.open = true
	return next
}

// Close ends grants and renewals for good. The current lease lasts.
func (h *Holder) Close() {
	h.t.mu.Lock()
	defer h.t.mu.Unlock()
	h.close()
}

func (h *Holder) close() {
	h.open, h.outbox = false, Outbox{}
	h.signal()
}

// Release is like Close for a client that has dropped its cache. It ends the lease and the recalls.
func (h *Holder) Release() {
	h.t.mu.Lock()
	defer h.t.mu.Unlock()
	h.release()
}

func (h *Holder) release() {
	h.close()
	h.leaseEnd = 0
	if h.endRecalls(len(h.pending)); !h.hasGrants {
		return
	}
	h.hasGrants = false
	for ino, set := range h.t.granted {
		if set[h.index/64] &^= 1 << (h.index % 64); set == (holderSet{}) {
			h.t.forget(ino)
		} else {
			h.t.granted[ino] = set
		}
	}
}

// Eligible reports whether the holder can get grants now.
func (h *Holder) Eligible() bool {
	h.t.mu.Lock()
	defer h.t.mu.Unlock()
	return h.eligible(h.t.cfg.Now())
}

func (h *Holder) eligible(now time.Duration) bool {
	h.expire(now)
	return h.open && now >= h.penaltyEnd
}

// Grant grants those inodes that have not changed after since, and returns them in the same array. The
// caller must have called Table.Newest for since before it read anything that the client may cache.
func (h *Holder) Grant(since Change, attrs []cachefs.Attr) []cachefs.Attr {
	t := h.t
	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.cfg.Now()
	if !h.eligible(now) {
		return nil
	}
	attrs = slices.DeleteFunc(attrs, func(a cachefs.Attr) bool { return t.changes.Of(a.Ino) > since || now < t.quiet[a.Ino] })
	for i := range attrs {
		t.grant(h, attrs[i].Ino)
	}
	return attrs
}

// Renew responds to a request for a lease. allowed requires that a quorum has confirmed the owner at most
// ConfirmedFor before the request arrived.
func (h *Holder) Renew(allowed bool) {
	h.t.mu.Lock()
	defer h.t.mu.Unlock()
	h.outbox.Renewal = Refused
	if now := h.t.cfg.Now(); allowed && h.eligible(now) {
		h.outbox.Renewal, h.leaseEnd = Renewed, now+OwnerLease
	}
	h.signal()
}

// Ready signals that Take has something new to return.
func (h *Holder) Ready() <-chan struct{} { return h.wake }

func (h *Holder) signal() {
	select {
	case h.wake <- struct{}{}:
	default:
	}
}

// Take empties the holder's outbox. If the holder is no longer open, its connection must be closed.
func (h *Holder) Take() (_ Outbox, isOpen bool) {
	h.t.mu.Lock()
	defer h.t.mu.Unlock()
	out := h.outbox
	h.outbox = Outbox{Count: out.Count}
	return out, h.open
}

// Acknowledge records that the client has dropped the inodes of its first count recalls.
func (h *Holder) Acknowledge(count uint64) {
	h.t.mu.Lock()
	defer h.t.mu.Unlock()
	n := 0
	for n < len(h.pending) && h.pending[n].count <= count {
		n++
	}
	h.endRecalls(n)
}

// queue recalls an inode.
func (h *Holder) queue(ino meta.Ino, before Change) {
	if len(h.outbox.Recalls) == maxQueued {
		h.close()
	}
	count := ^uint64(0) // a recall that is not sent cannot be acknowledged
	if h.open {
		h.outbox.Recalls = append(h.outbox.Recalls, ino)
		h.outbox.Count++
		count = h.outbox.Count
		h.t.cfg.Recalled()
		h.signal()
	}
	now := h.t.cfg.Now()
	if h.expire(now); h.leaseEnd <= now {
		return
	}
	if last := len(h.pending) - 1; last >= 0 && h.pending[last].before == before && h.pending[last].deadline == h.leaseEnd {
		h.pending[last].count = count
		return
	}
	if !slices.Contains(h.t.owing, h) {
		h.t.owing = append(h.t.owing, h)
	}
	h.pending = append(h.pending, recall{before: before, count: count, deadline: h.leaseEnd, long: h.leaseEnd-now >= overdue})
}

// expire ends the recalls whose leases have ended.
func (h *Holder) expire(now time.Duration) {
	n := 0
	for ; n < len(h.pending) && h.pending[n].deadline <= now; n++ {
		if h.pending[n].long && now >= h.penaltyEnd {
			h.penaltyEnd = now + Penalty
			h.t.cfg.Expired(h.client.Pod)
		}
	}
	h.endRecalls(n)
}

// endRecalls ends the oldest n recalls.
func (h *Holder) endRecalls(n int) {
	if h.pending = h.pending[n:]; n > 0 && h.progress != nil {
		close(h.progress)
		h.progress = nil
	}
}
