package store

import (
	"cmp"
	"sync"

	"github.com/cockroachdb/pebble/v2"

	"github.com/remora-storage/remora/internal/membudget"
)

const (
	// What a store uses if it has the memory. Pebble counts the memtables toward the cache.
	defaultCacheBytes    = 20 << 20
	defaultMemTableBytes = 4 << 20

	minMemTableBytes = 512 << 10
	// replicaBytes is about the memory of a replica's buffers and goroutines.
	replicaBytes = 1 << 20
)

// SharedMemory divides the budget of a process among its stores. It is safe for concurrent use.
type SharedMemory struct {
	budget   *membudget.Budget
	expected int

	mu     sync.Mutex
	stores map[*storeMemory]struct{}
}

// NewSharedMemory returns the memory for the stores of a process. expected is their number, as far as it is
// known. A memtable keeps its size, so the first stores otherwise get more than their share.
func NewSharedMemory(budget *membudget.Budget, expected int) *SharedMemory {
	return &SharedMemory{budget: budget, expected: expected, stores: map[*storeMemory]struct{}{}}
}

// Budget returns the budget of the process, or nil if m is nil.
func (m *SharedMemory) Budget() *membudget.Budget {
	if m == nil {
		return nil
	}
	return m.budget
}

// Rebalance resizes the block caches according to their use. Call it about once per second.
func (m *SharedMemory) Rebalance() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for s := range m.stores {
		s.resize()
	}
}

// storeMemory is the memory of one store.
type storeMemory struct {
	shared        *SharedMemory // may be nil, and then the accounts are nil
	cache         *pebble.Cache
	memTableBytes uint64
	blobs, tables *membudget.Account
	unreserve     func() // returns the memory of a fixed size to the budget
	unshrink      func() // restores the cache's full size
}

// openMemory returns the memory for a new store, which the caller must close.
func openMemory(cfg Config) *storeMemory {
	m := cfg.Memory
	s := &storeMemory{shared: m, cache: pebble.NewCache(cmp.Or(cfg.CacheBytes, defaultCacheBytes)),
		memTableBytes: cmp.Or(cfg.MemTableBytes, defaultMemTableBytes), unshrink: func() {}}
	if m == nil {
		return s
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.stores[s] = struct{}{}
	share := m.budget.Size(membudget.Tables) / 2 / int64(max(len(m.stores), m.expected))
	s.memTableBytes = min(s.memTableBytes, uint64(max(share, minMemTableBytes)))
	s.blobs, s.tables = m.budget.Open(membudget.Caches), m.budget.Open(membudget.Tables)
	s.unreserve = m.budget.Reserve(replicaBytes + s.memTables())
	s.resize()
	return s
}

// memTables returns the size of the memtable in use and of the one that is being flushed or recycled.
func (s *storeMemory) memTables() int64 { return 2 * int64(s.memTableBytes) }

// resize sets the size of the block cache. Beyond its share, a cache only doubles, because the other caches
// may borrow the same memory before the next call. shared.mu must be held.
func (s *storeMemory) resize() {
	used := s.cache.Size()
	blocks := s.tables.Limit(used, max(2*used, s.shared.budget.Share(membudget.Tables)))
	s.unshrink() // first, because a reservation evicts at once
	s.unshrink = s.cache.Reserve(int(max(s.cache.MaxSize()-s.memTables()-blocks, 0)))
}

func (s *storeMemory) close() {
	defer s.cache.Unref()
	if m := s.shared; m != nil {
		m.mu.Lock()
		defer m.mu.Unlock()
		delete(m.stores, s)
		s.blobs.Close()
		s.tables.Close()
		s.unreserve()
	}
}
