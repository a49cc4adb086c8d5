// Package membudget divides the memory of a process among its volumes.
//
//  1. Memory of a fixed size, such as a mount's buffers, is reserved. The rest forms one pool for
//     each Kind, and each log or cache has an Account in a pool.
//  2. An account may always use an equal share of its pool, and may borrow whatever the others leave.
//  3. When a pool is overdrawn, the accounts above their share get lower limits, so that writers wait
//     and caches evict. No account waits for another, so a volume without a quorum blocks no other.
package membudget

import "sync/atomic"

const (
	// baseBytes is what a process needs without any volume.
	baseBytes = 48 << 20
	// minShared is the least that the pools share, however small the limit is.
	minShared = 16 << 20
)

// Kind identifies a pool.
type Kind int

// The kinds of memory. The part that percent does not assign is headroom for the garbage collector.
const (
	Records Kind = iota // the logs: records that wait for a quorum, the store or a follower
	Caches              // decoded metadata and seals
	Tables              // blocks of Pebble's tables
	kinds
)

func (k Kind) percent() int64 { return [kinds]int64{Records: 42, Caches: 25, Tables: 10}[k] }

// String returns the pool's name in metrics.
func (k Kind) String() string {
	return [kinds]string{Records: "records", Caches: "caches", Tables: "tables"}[k]
}

// Budget is the memory of one process. It is safe for concurrent use. Reserve and Open accept a nil
// *Budget, which has no limit.
type Budget struct {
	limit    atomic.Int64
	reserved atomic.Int64
	pools    [kinds]struct{ accounts, used atomic.Int64 }
}

// New returns the budget of a process that may use limit bytes.
func New(limit int64) *Budget {
	b := &Budget{}
	b.SetLimit(limit)
	return b
}

// SetLimit changes how many bytes the process may use.
func (b *Budget) SetLimit(limit int64) { b.limit.Store(limit) }

// Reserve takes memory of a fixed size away from the pools, until release is called.
func (b *Budget) Reserve(bytes int64) (release func()) {
	if b == nil {
		return func() {}
	}
	b.reserved.Add(bytes)
	return func() { b.reserved.Add(-bytes) }
}

// Size returns the current size of a pool, in bytes.
func (b *Budget) Size(k Kind) int64 {
	return max(b.limit.Load()-baseBytes-b.reserved.Load(), minShared) / 100 * k.percent()
}

// Share returns the bytes that each account of a pool may always use.
func (b *Budget) Share(k Kind) int64 { return b.Size(k) / max(b.pools[k].accounts.Load(), 1) }

// Account is one user of a pool. A nil *Account has no limit. Its methods are safe for concurrent use.
type Account struct {
	budget *Budget
	kind   Kind
	used   atomic.Int64 // -1 after Close
}

// Open returns a new account, which the caller must close.
func (b *Budget) Open(k Kind) *Account {
	if b == nil {
		return nil
	}
	b.pools[k].accounts.Add(1)
	return &Account{budget: b, kind: k}
}

// Limit records how many bytes the account uses, and returns how many it may use, up to most.
func (a *Account) Limit(used, most int64) int64 {
	if a == nil {
		return most
	}
	pool, size := &a.budget.pools[a.kind], a.budget.Size(a.kind)
	if old := a.used.Load(); old >= 0 && old != used && a.used.CompareAndSwap(old, used) {
		pool.used.Add(used - old)
	}
	return min(most, max(size/max(pool.accounts.Load(), 1), size-pool.used.Load()+used))
}

// Close returns the account's memory to its pool. Further calls do nothing.
func (a *Account) Close() {
	if a == nil {
		return
	}
	if used := a.used.Swap(-1); used >= 0 {
		a.budget.pools[a.kind].used.Add(-used)
		a.budget.pools[a.kind].accounts.Add(-1)
	}
}
