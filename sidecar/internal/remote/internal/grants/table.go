package grants

import (
	"cmp"
	"maps"
	"math/bits"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
)

const (
	// maxPerVolume and maxPerProcess limit the inodes with grants, each of which takes up to 60 bytes.
	maxPerVolume  = 1 << 17
	maxPerProcess = 1 << 19
	// minPerVolume is the number of inodes that a volume may have regardless of maxPerProcess.
	minPerVolume = 1 << 12
)

// Total counts the inodes with grants in all Tables of a process. Its zero value is ready for use.
type Total struct{ inodes atomic.Int64 }

// Config configures a Table. Its functions must not call the Table.
type Config struct {
	Now   func() time.Duration // reads a monotonic clock
	Total *Total               // nil means that the process has no other Table
	Limit int                  // of inodes with grants; 0 means 131,072
	// Recalled is called for each recall that is queued.
	Recalled func()
	// Expired is called when a client begins its Penalty.
	Expired func(pod string)
}

// holderSet has one bit for each index in Table.holders.
type holderSet [cachefs.MaxClients / 64]uint64

// Table holds the grants of one volume. It is safe for concurrent use.
type Table struct {
	cfg Config

	mu      sync.Mutex
	changes Changes
	granted map[meta.Ino]holderSet
	quiet   map[meta.Ino]time.Duration // when each recalled inode may be granted again
	holders [cachefs.MaxClients]*Holder
	owing   []*Holder // includes all holders with recalls that have not ended
}

// New returns a Table without grants. The caller must call Close.
func New(cfg Config) *Table {
	cfg.Total, cfg.Limit = cmp.Or(cfg.Total, &Total{}), cmp.Or(cfg.Limit, maxPerVolume)
	return &Table{cfg: cfg, granted: map[meta.Ino]holderSet{}, quiet: map[meta.Ino]time.Duration{}}
}

// Close subtracts the Table from its Total. No reply may be sent afterward.
func (t *Table) Close() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.cfg.Total.inodes.Add(-int64(len(t.granted)))
	clear(t.granted)
}

// Newest returns the newest change.
func (t *Table) Newest() Change {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.changes.Newest()
}

// NewestOf returns the newest change of an inode, or a later one.
func (t *Table) NewestOf(ino meta.Ino) Change {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.changes.Of(ino)
}

// Changed recalls the grants on the inodes of one change. It must be called before a read can see the change.
func (t *Table) Changed(inos []meta.Ino) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.changes.Add(inos)
	for _, ino := range inos {
		if _, recent := t.quiet[ino]; t.recall(ino, t.changes.Newest()) || recent {
			t.quiet[ino] = t.cfg.Now() + quietTime
		}
	}
}

// recall withdraws the grants on an inode for a change, and reports whether there were any.
func (t *Table) recall(ino meta.Ino, before Change) bool {
	set, granted := t.granted[ino]
	if !granted {
		return false
	}
	t.forget(ino)
	for word, left := range set {
		for ; left != 0; left &= left - 1 {
			t.holders[64*word+bits.TrailingZeros64(left)].queue(ino, before)
		}
	}
	return true
}

func (t *Table) forget(ino meta.Ino) {
	delete(t.granted, ino)
	t.cfg.Total.inodes.Add(-1)
}

// grant adds a holder to an inode's grants. If the table is full, it first recalls a random inode. Only later
// changes wait for that.
func (t *Table) grant(h *Holder, ino meta.Ino) {
	set, granted := t.granted[ino]
	if n := len(t.granted); !granted && (n >= t.cfg.Limit || n >= minPerVolume && t.cfg.Total.inodes.Load() >= maxPerProcess) {
		for other := range t.granted {
			t.recall(other, t.changes.Newest()+1)
			break
		}
	}
	if !granted {
		t.cfg.Total.inodes.Add(1)
	}
	set[h.index/64] |= 1 << (h.index % 64)
	t.granted[ino], h.hasGrants = set, true
}

// Blocker is a client that a reply must wait for.
type Blocker struct {
	Pod      string
	Timeout  time.Duration   // until the client's oldest recall ends by itself
	Progress <-chan struct{} // closed when a recall has ended earlier
}

// Blocker returns a client that may still use what it has cached before a change. The caller must wait for it,
// and then call Blocker again.
func (t *Table) Blocker(change Change) (_ Blocker, blocked bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.owing) == 0 {
		return Blocker{}, false
	}
	now := t.cfg.Now()
	t.owing = slices.DeleteFunc(t.owing, func(h *Holder) bool { h.expire(now); return len(h.pending) == 0 })
	for _, h := range t.owing {
		if oldest := h.pending[0]; oldest.before <= change {
			if h.progress == nil {
				h.progress = make(chan struct{})
			}
			return Blocker{Pod: h.client.Pod, Timeout: oldest.deadline - now, Progress: h.progress}, true
		}
	}
	return Blocker{}, false
}

// Sweep frees the memory for inodes that are no longer changing. It returns the number of inodes with grants.
func (t *Table) Sweep() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.cfg.Now()
	maps.DeleteFunc(t.quiet, func(_ meta.Ino, until time.Duration) bool { return until <= now })
	return len(t.granted)
}

// Inherit adds a client that may have a lease from the previous owner. All replies wait for it.
func (t *Table) Inherit(cl *cachefs.Client) {
	t.mu.Lock()
	defer t.mu.Unlock()
	h := t.add(cl)
	h.leaseEnd = t.cfg.Now() + Inherited
	h.pending, t.owing = []recall{{deadline: h.leaseEnd}}, append(t.owing, h)
}

// Attach returns a closed holder for a client's new connection. The client has dropped its earlier cache, so its
// recalls end.
func (t *Table) Attach(cl *cachefs.Client) *Holder {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.replace(cl)
}

func (t *Table) replace(cl *cachefs.Client) *Holder {
	earlier := t.remove(cl)
	h := t.add(cl)
	if earlier != nil {
		h.penaltyEnd = earlier.penaltyEnd
	}
	return h
}

// Revoke stops the renewals of a client, also on its next connection, and reports whether its lease has ended.
func (t *Table) Revoke(cl *cachefs.Client) (ended bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	h := t.find(cl)
	if h == nil {
		return true
	}
	h.close()
	h.penaltyEnd = t.cfg.Now() + Penalty // or a busy client could get a new lease before each call
	return h.leaseEnd <= t.cfg.Now()
}

// Remove forgets a client that no longer uses its cache.
func (t *Table) Remove(cl *cachefs.Client) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.remove(cl)
}

func (t *Table) find(cl *cachefs.Client) *Holder {
	for _, h := range t.holders {
		if h != nil && h.client == cl {
			return h
		}
	}
	return nil
}

// add panics if the table has cachefs.MaxClients, which the file system prevents.
func (t *Table) add(cl *cachefs.Client) *Holder {
	h := &Holder{t: t, client: cl, index: slices.Index(t.holders[:], nil), wake: make(chan struct{}, 1)}
	t.holders[h.index] = h
	return h
}

func (t *Table) remove(cl *cachefs.Client) *Holder {
	h := t.find(cl)
	if h != nil {
		h.release()
		t.holders[h.index] = nil
	}
	return h
}
