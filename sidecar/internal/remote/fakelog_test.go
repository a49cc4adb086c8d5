package remote

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/telemetry"
)

var errReplaced = errors.New("another owner has taken over")

// quorum stands for a replica group. It accepts the records of its newest owner, in order.
type quorum struct {
	delay func() time.Duration // the latency of one step

	mu       sync.Mutex
	epoch    record.Epoch
	accepted []*record.Record
}

// ownerLog is the log and the state of one owner. It applies no records, so the owner's own changes stay
// in the overlay of its FS. It stores no blocks, so files must be small.
type ownerLog struct {
	cachefs.State // nil: the methods that read blocks are not implemented

	q       *quorum
	epoch   record.Epoch
	keys    map[string][]byte
	session uint64
	answers map[uint64][]byte
	pending []*record.Record // guarded by q.mu
}

// takeOver begins an epoch. The previous owner is not told, and its pending records are lost.
func (q *quorum) takeOver() *ownerLog {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.epoch++
	l := &ownerLog{q: q, epoch: q.epoch, keys: map[string][]byte{}, answers: map[uint64][]byte{}}
	for _, r := range q.accepted {
		for _, m := range r.Muts {
			if l.keys[string(m.Key)] = m.Value; m.Delete {
				delete(l.keys, string(m.Key))
			}
		}
		if r.Session != l.session {
			l.session, l.answers = r.Session, map[uint64][]byte{}
		}
		for _, id := range r.Answered {
			delete(l.answers, id)
		}
		if r.Unique != 0 {
			l.answers[r.Unique] = r.Answer
		}
	}
	return l
}

func (l *ownerLog) Append(r *record.Record, _ telemetry.SpanRef) error {
	l.q.mu.Lock()
	defer l.q.mu.Unlock()
	l.pending = append(l.pending, r)
	return nil
}

func (l *ownerLog) Wait(ctx context.Context, seq record.Seq) (telemetry.SpanRef, error) {
	for l.isPending(seq) {
		if !backoff.Sleep(ctx, l.q.delay()) {
			return telemetry.SpanRef{}, ctx.Err()
		} else if !l.acceptOne() {
			return telemetry.SpanRef{}, awaitFence(ctx)
		}
	}
	return telemetry.SpanRef{}, nil
}

func (l *ownerLog) isPending(seq record.Seq) bool {
	l.q.mu.Lock()
	defer l.q.mu.Unlock()
	return len(l.pending) > 0 && l.pending[0].Name.Seq <= seq
}

// acceptOne accepts the oldest pending record, and reports whether the owner is current.
func (l *ownerLog) acceptOne() bool {
	l.q.mu.Lock()
	defer l.q.mu.Unlock()
	if l.q.epoch == l.epoch && len(l.pending) > 0 {
		l.q.accepted, l.pending = append(l.q.accepted, l.pending[0]), l.pending[1:]
	}
	return l.q.epoch == l.epoch
}

// confirm implements ServerConfig.Confirm. Like a probe, it does not wait for pending records.
func (l *ownerLog) confirm(ctx context.Context) error {
	l.q.mu.Lock()
	current := l.q.epoch == l.epoch
	l.q.mu.Unlock()
	if !current {
		return awaitFence(ctx)
	}
	backoff.Sleep(ctx, time.Millisecond)
	return ctx.Err()
}

// awaitFence is the wait of a replaced owner, which learns about its successor late.
func awaitFence(ctx context.Context) error {
	if !backoff.Sleep(ctx, 5*time.Second) {
		return ctx.Err()
	}
	return errReplaced
}

func (l *ownerLog) Admit() error {
	time.Sleep(l.q.delay())
	return nil
}

func (l *ownerLog) Room(int64) error                  { return nil }
func (l *ownerLog) OnApplied(func([]*record.Record))  {}
func (l *ownerLog) Answers(uint64) map[uint64][]byte  { return l.answers }
func (l *ownerLog) AnswerSession() uint64             { return l.session }
func (l *ownerLog) Answer(_, _ uint64) ([]byte, bool) { return nil, false }

func (l *ownerLog) Get(key []byte) ([]byte, bool, error) {
	value, ok := l.keys[string(key)]
	return value, ok, nil
}

func (l *ownerLog) Scan(lower, upper []byte, visit func(key, value []byte) error) error {
	for _, key := range slices.Sorted(maps.Keys(l.keys)) {
		if key < string(lower) || key >= string(upper) {
			continue
		} else if err := visit([]byte(key), l.keys[key]); err != nil {
			return err
		}
	}
	return nil
}
