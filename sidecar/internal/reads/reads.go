// Package reads lets the owner of a volume read blocks from its peers instead of its own disk.
//
//  1. Every local read is timed. A series of late reads makes the disk slow (selector.go).
//  2. Reads that miss the page cache then go to the peers that are at least twice as fast. A probe reads one
//     local block per second, until the disk has recovered.
//  3. The peers of Config.WhenBusy also take reads whenever the local queue is longer than theirs.
//  4. The kernel cannot read ahead on a peer, or across files, so the Reader does (ahead.go).
//
// The local seals decide what is correct. A peer's blocks are verified like local ones, and after any
// failure the local disk serves the read. A wrong choice can therefore only cost time.
package reads

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/telemetry"
)

// Store is the local replica; see store.Store.
type Store interface {
	Locate(blob record.BlobID, first, count uint32) (store.Extent, error)
	InPageCache(at store.Extent) bool
	Read(at store.Extent, dst []byte) error
	ReadStored(at store.Extent, dst []byte) error
	Decrypt(at store.Extent, dst []byte) error
}

// Group is the replica group; see replication.Group. Its methods are called concurrently.
type Group interface {
	Peers() []uint64
	ReadPeer(ctx context.Context, peer uint64, at store.Extent, dst []byte) (found bool, _ error)
	Hold(ctx context.Context) (held context.Context, release func(), _ error)
}

// Config configures a Reader.
type Config struct {
	Store Store
	Group Group
	// WhenBusy reports whether a peer may take reads from a local disk that is only saturated. Nil means
	// that none may.
	WhenBusy func(peer uint64) bool
	Logger   *slog.Logger
}

const (
	// peerTimeout is how long a peer that has stopped responding can delay a read.
	peerTimeout = time.Second
	listEvery   = time.Second
)

// Reader implements cachefs.Replicas. Its goroutines hold the Group, which waits for them when it closes.
type Reader struct {
	cfg        Config
	ahead      aheadCache
	background errgroup.Group
	peerBytes  atomic.Int64

	mu       sync.Mutex
	selector selector
	listed   time.Time // when the selector's peers were last updated
}

// New returns a Reader that starts with the local disk.
func New(cfg Config) *Reader {
	r := &Reader{cfg: cfg}
	r.background.SetLimit(maxBackground)
	return r
}

// PeerBytes returns the number of bytes that peers have supplied.
func (r *Reader) PeerBytes() int64 { return r.peerBytes.Load() }

// Saturates reports whether the volume's own reads may be what makes the local disk slow.
func (r *Reader) Saturates() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.selector.saturates(time.Now())
}

// UsesPeers implements cachefs.Replicas.
func (r *Reader) UsesPeers() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	if r.selector.usesPeers(now); r.selector.slow || r.selector.busy() {
		r.listPeers(now)
	}
	return r.selector.usesPeers(now)
}

// listPeers updates the selector's peers if that is due. It temporarily releases r.mu, because the log
// may be waiting for the disk.
func (r *Reader) listPeers(now time.Time) {
	if now.Sub(r.listed) < listEvery {
		return
	}
	r.listed = now
	r.mu.Unlock()
	peers := r.cfg.Group.Peers()
	whenBusy := slices.DeleteFunc(slices.Clone(peers), func(peer uint64) bool { return r.cfg.WhenBusy == nil || !r.cfg.WhenBusy(peer) })
	r.mu.Lock()
	r.selector.setPeers(peers, whenBusy)
}

// Read implements cachefs.Replicas.
func (r *Reader) Read(io *telemetry.IO, at store.Extent, dst []byte) error {
	local := r.cfg.Store
	if r.ahead.read(at, dst) && local.Decrypt(at, dst) == nil {
		return nil
	} else if !r.UsesPeers() {
		return r.readLocal(r.beginLocal(len(dst)), at, dst, local.Read)
	} else if local.InPageCache(at) {
		return local.Read(at, dst)
	}
	t := r.begin(at)
	if t.from.peer != 0 {
		found := false
		_ = io.Fetch(context.Background(), len(dst), func(ctx context.Context) error {
			found = r.readPeer(ctx, t, at, dst)
			return nil
		})
		if found && local.Decrypt(at, dst) == nil {
			return nil
		}
		t = r.beginLocal(len(dst))
	}
	return r.readLocal(t, at, dst, local.Read)
}

func (r *Reader) beginLocal(bytes int) ticket {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.selector.begin(&r.selector.local, bytes, time.Now())
}

// begin chooses the source for blocks that are not in the page cache.
func (r *Reader) begin(at store.Extent) ticket {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.listPeers(time.Now())
	now := time.Now()
	if r.selector.beginProbe(now) {
		go r.probe(at)
	}
	return r.selector.begin(r.selector.choose(now), len(at.Seals)*record.BlockSize, now)
}

func (r *Reader) end(t ticket, failed bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.selector.end(t, failed, time.Now())
}

func (r *Reader) readLocal(t ticket, at store.Extent, dst []byte, read func(store.Extent, []byte) error) error {
	defer r.end(t, false)
	return read(at, dst)
}

// readPeer reports whether dst has the stored blocks, which are not verified yet.
func (r *Reader) readPeer(ctx context.Context, t ticket, at store.Extent, dst []byte) bool {
	limited, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	found, err := r.cfg.Group.ReadPeer(limited, t.from.peer, at, dst)
	if r.end(t, err != nil); !found || err != nil {
		return false
	}
	telemetry.FetchedFrom(ctx, t.from.peer)
	r.peerBytes.Add(int64(len(dst)))
	return true
}

// probe measures the latency of the slow disk with the first block of at.
func (r *Reader) probe(at store.Extent) {
	_, release, err := r.cfg.Group.Hold(context.Background())
	if err != nil {
		return // the owner is ending
	}
	defer release()
	at.Seals = at.Seals[:1]
	began := time.Now()
	_ = r.cfg.Store.ReadStored(at, make([]byte, record.BlockSize)) // a real read reports any error
	took := time.Since(began)
	r.mu.Lock()
	defer r.mu.Unlock()
	switch r.selector.endProbe(took, time.Now()); {
	case r.selector.slow && r.selector.probes == 1:
		r.cfg.Logger.Warn("the local disk is slow; reading from other replicas if they are faster", "latency", took)
	case !r.selector.slow && r.selector.probes > 1:
		r.cfg.Logger.Info("the local disk has recovered", "latency", took)
	}
}
