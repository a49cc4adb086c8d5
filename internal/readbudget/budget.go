// Package readbudget limits the memory that a process uses for the JSON documents in a bucket: catalogs,
// manifests and inventories. A tenant's sidecars write them, and the controller reads those of all tenants.
//
//  1. A task calls Budget.Begin, which attaches an account to its context.
//  2. Before it allocates memory for a document, the reader calls Hold or Decode with that context.
//  3. The account holds the largest amount of each Kind, because a task keeps about one document of each
//     kind at a time. The accounts of a tenant share TenantBytes.
//  4. Decoding briefly takes more memory than its result. All tenants share DecodeBytes for that.
//  5. The account is emptied by Release, and when the task ends.
//
// Tasks may wait for more memory while they hold some, so a wait ends with ErrExhausted after MaxWait.
// The task is then retried. A context without an account is limited only by MaxEntries.
package readbudget

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"
)

const (
	// TenantBytes is the memory that the tasks of one tenant may hold. It fits the largest document of
	// every kind at once.
	TenantBytes = 512 << 20
	// DecodeBytes is the memory that concurrent decoders may use. A document that needs more is decoded
	// alone.
	DecodeBytes = 256 << 20
	// MaxWait is how long a task waits for other tasks of its tenant to release memory.
	MaxWait = 30 * time.Second

	// Documents up to smallBytes have a part of DecodeBytes to themselves, so that they never queue
	// behind large ones.
	smallBytes       = 4 << 20
	smallDecodeBytes = 32 << 20
)

// ErrExhausted means that the tenant's other tasks hold too much memory. A later attempt may succeed.
var ErrExhausted = errors.New("memory limit for bucket objects reached")

// Kind identifies a use of memory within a task.
type Kind string

// The kinds of memory.
const (
	Download  Kind = "download" // an object as it is stored
	Catalog   Kind = "catalog"
	Manifest  Kind = "manifest"
	PackList  Kind = "pack list" // the packs of a paged manifest
	Inventory Kind = "inventory"
	Pages     Kind = "metadata pages" // the list of pages of an upload
	Reuse     Kind = "reused packs"   // what an upload knows about the packs of an earlier one
	Small     Kind = "small document" // a pointer, an origin or a wrapped key
	Undo      Kind = "undo"           // the manifests that a deletion may have to put back
	Deleted   Kind = "deleted keys"   // the objects that a deletion from a full bucket has handled
)

// Budget is the memory of one process. It is safe for concurrent use.
type Budget struct {
	small, large *semaphore.Weighted

	mu      sync.Mutex
	tenants map[string]*tenant // only those with running tasks
}

type tenant struct {
	name   string
	memory *semaphore.Weighted
	tasks  int // guarded by Budget.mu
}

// New returns an unused Budget.
func New() *Budget {
	return &Budget{small: semaphore.NewWeighted(smallDecodeBytes), large: semaphore.NewWeighted(DecodeBytes - smallDecodeBytes),
		tenants: map[string]*tenant{}}
}

// account is the memory that one task holds.
type account struct {
	budget *Budget
	tenant *tenant

	mu   sync.Mutex // held while the task waits for memory
	held map[Kind]int64
}

type accountKey struct{}

func accountOf(ctx context.Context) *account {
	a, _ := ctx.Value(accountKey{}).(*account)
	return a
}

// Begin returns the context for a task of a tenant. The task must call end, and not use the context
// afterward.
func (b *Budget) Begin(ctx context.Context, name string) (_ context.Context, end func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	t := b.tenants[name]
	if t == nil {
		t = &tenant{name: name, memory: semaphore.NewWeighted(TenantBytes)}
		b.tenants[name] = t
	}
	t.tasks++
	ctx = context.WithValue(ctx, accountKey{}, &account{budget: b, tenant: t, held: map[Kind]int64{}})
	return ctx, func() {
		Release(ctx)
		b.mu.Lock()
		defer b.mu.Unlock()
		if t.tasks--; t.tasks == 0 {
			delete(b.tenants, name)
		}
	}
}

// Hold raises the memory of one kind that the task holds to at least bytes, or returns ErrExhausted.
func Hold(ctx context.Context, kind Kind, bytes int64) error {
	a := accountOf(ctx)
	if a == nil {
		return nil
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	more, total := bytes-a.held[kind], int64(0)
	if more <= 0 {
		return nil
	}
	for _, held := range a.held {
		total += held
	}
	waiting, cancel := context.WithTimeout(ctx, MaxWait)
	defer cancel()
	if total+more <= TenantBytes && a.tenant.memory.Acquire(waiting, more) == nil {
		a.held[kind] = bytes
		return nil
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return fmt.Errorf("%w: namespace %s needs another %d MiB (%s); allowed: %d MiB for all its tasks; fix: if this "+
		"persists, run fewer clones and snapshots at once", ErrExhausted, a.tenant.name, (more+1<<20-1)>>20, kind, TenantBytes>>20)
}

// Release returns the task's memory of the given kinds, or of all kinds if none is given. A task calls it
// before a long wait, when it no longer refers to that memory.
func Release(ctx context.Context, kinds ...Kind) {
	a := accountOf(ctx)
	if a == nil {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	for kind, bytes := range a.held {
		if len(kinds) == 0 || slices.Contains(kinds, kind) {
			a.tenant.memory.Release(bytes)
			delete(a.held, kind)
		}
	}
}

// decode calls work when the process has the memory that it needs.
func (b *Budget) decode(ctx context.Context, bytes int64, work func()) error {
	pool := b.small
	if bytes > smallBytes {
		pool, bytes = b.large, min(bytes, DecodeBytes-smallDecodeBytes)
	}
	if err := pool.Acquire(ctx, bytes); err != nil {
		return err
	}
	defer pool.Release(bytes)
	work()
	return nil
}
