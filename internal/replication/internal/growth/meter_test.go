package growth

import (
	"runtime"
	"runtime/metrics"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/replication"
	"github.com/remora-storage/remora/telemetry"
)

// cost is what an operation has taken. A unit of work is a key or a KiB that is read, or a block
// operation.
type cost struct {
	work    int64
	stall   int64 // the most work during one change of another file
	backlog int64 // the most block operations that waited to be applied
	memory  int64 // the largest growth of the live heap, in bytes
}

// meter counts the work of a volume. While it is active, a bystander tries to change another file
// during every scan and lookup.
type meter struct {
	work, stall, backlog, maxBacklog atomic.Int64

	bystander atomic.Pointer[func()] // starts a change, unless one is waiting
	waitingAt atomic.Int64           // the work when that change began
	lastProbe atomic.Int64
}

// bystanderID is the request ID of the bystander's changes.
const bystanderID = 1 << 40

func raise(most *atomic.Int64, n int64) {
	for old := most.Load(); n > old && !most.CompareAndSwap(old, n); old = most.Load() {
	}
}

// count adds work. Its caller usually holds a lock of the file system.
func (m *meter) count(n int) {
	const probeEvery = 256
	work := m.work.Add(int64(n))
	if start := m.bystander.Load(); start != nil && work-m.lastProbe.Load() >= probeEvery {
		m.lastProbe.Store(work)
		(*start)()
		time.Sleep(time.Millisecond) // a mutex is fair only to those who have waited this long
	}
}

// measure runs an operation. other is the file of the bystander.
func (v *volume) measure(other meta.Ino, operation func()) cost {
	v.settle()
	var running sync.WaitGroup
	var waiting atomic.Bool
	start := func() {
		if !waiting.Swap(true) {
			v.waitingAt.Store(v.work.Load())
			running.Go(func() {
				_, err := v.SetAttr(&cachefs.Caller{Unique: bystanderID}, other, cachefs.SetAttr{MtimeNow: true})
				assert.NoError(v.t, err)
				waiting.Store(false)
			})
		}
	}
	before, peak := v.work.Load(), watchHeap()
	v.maxBacklog.Store(0)
	v.bystander.Store(&start)
	operation()
	v.bystander.Store(nil)
	running.Wait()
	v.settle()
	return cost{v.work.Load() - before, v.stall.Load(), v.maxBacklog.Load(), peak()}
}

// watchHeap samples the live heap until stop is called, which returns its largest growth.
func watchHeap() (stop func() int64) {
	live := func() int64 {
		runtime.GC()
		sample := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
		metrics.Read(sample)
		return int64(sample[0].Value.Uint64())
	}
	runtime.GC() // pools are emptied by the second collection
	before, done, peak := live(), make(chan struct{}), make(chan int64)
	go func() {
		for most := before; ; most = max(most, live()) {
			select {
			case <-done:
				peak <- most - before
				return
			case <-time.After(25 * time.Millisecond):
			}
		}
	}()
	return func() int64 {
		close(done)
		return <-peak
	}
}

type meteredLog struct {
	*replication.Group
	*meter
}

func (l meteredLog) AppendAndPublish(r *record.Record, span telemetry.SpanRef, publish func(func())) error {
	if r.Unique == bystanderID {
		defer func() { raise(&l.stall, l.work.Load()-l.waitingAt.Load()) }()
	}
	l.count(len(r.Ops))
	raise(&l.maxBacklog, l.backlog.Add(int64(len(r.Ops))))
	return l.Group.AppendAndPublish(r, span, publish)
}

func (l meteredLog) OnApplied(applied func([]*record.Record)) {
	l.Group.OnApplied(func(records []*record.Record) {
		applied(records)
		for _, r := range records {
			l.backlog.Add(-int64(len(r.Ops)))
		}
	})
}

type meteredState struct {
	*store.Store
	v *volume
}

func (s meteredState) Get(key []byte) ([]byte, bool, error) {
	value, ok, err := s.Store.Get(key)
	return s.read(key, value), ok, err
}

func (s meteredState) Scan(lower, upper []byte, visit func(key, value []byte) error) error {
	return s.Store.Scan(lower, upper, func(key, value []byte) error { return visit(key, s.read(key, value)) })
}

func (s meteredState) read(key, value []byte) []byte {
	s.v.count(1 + len(value)>>10)
	if k, _ := meta.ParseKey(key); k.Kind == meta.KeyChunk && s.v.dense.Load() && value != nil {
		ch, err := meta.DecodeChunk(value)
		assert.NoError(s.v.t, err)
		ch.Blocks = meta.BitmapOf(0, record.ChunkBlocks)
		return ch.Append(nil)
	}
	return value
}
