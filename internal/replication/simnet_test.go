package replication

import (
	"bytes"
	"context"
	"errors"
	"hash/crc32"
	"io"
	mrand "math/rand/v2"
	"testing/iotest"
	"time"

	"github.com/remora-storage/remora/internal/replication/wire"
)

// simLink is a one-way network link between two nodes.
type simLink struct {
	cut         bool
	failure     linkFailure // outlasts the random faults
	sent, asked uint64
	last        time.Time // arrival of the last message
	busy        time.Time // when a slow link will have sent its backlog
}

// link returns the link between two nodes, and creates it if necessary. The caller holds s.mu.
func (s *sim) link(from, to uint64) *simLink {
	l := s.links[[2]uint64{from, to}]
	if l == nil {
		l = &simLink{}
		s.links[[2]uint64{from, to}] = l
	}
	return l
}

// send schedules the delivery of a message, which may be dropped, delayed, duplicated or reordered.
func (l *simLife) send(to uint64, kind uint8, parts ...[]byte) {
	if l.dead.Load() {
		return
	}
	body := bytes.Join(parts, nil)
	s, from := l.s, l.n.id
	// Without the limit, one large frame could block the link long after the faults have ended.
	transfer := min(s.node(to).transferTime(len(body)), simMaxQueue)
	s.mu.Lock()
	defer s.mu.Unlock()
	link := s.link(from, to)
	link.sent++
	rng := mrand.New(mrand.NewPCG(mix(s.seed, from, to), link.sent))
	s.work["messages"]++
	l.noteVote(to, kind, body)
	if link.cut || link.failure.drops(len(body), rng) {
		s.faults["message cut off"]++
		return
	}
	queued := max(time.Until(link.busy), 0)
	if queued > simMaxQueue && !s.healing {
		s.faults["message dropped by a full queue"]++
		return
	}
	link.busy = time.Now().Add(queued + transfer)
	copies := 1
	if !s.healing && rng.Float64() < s.plan.loss {
		s.faults["message lost"]++
		copies = 0
	} else if !s.healing && rng.Float64() < s.plan.repeat {
		s.faults["message repeated"]++
		copies = 2
	}
	for c := range copies {
		delay := s.plan.latency/2 + time.Duration(rng.Int64N(int64(s.plan.latency)))
		late := !s.healing && rng.Float64() < s.plan.late
		if late {
			s.faults["message delayed"]++
			delay *= time.Duration(2 + rng.IntN(100))
		}
		at := link.busy.Add(delay)
		if (!late && c == 0 || !s.plan.reorder) && at.Before(link.last) {
			at = link.last.Add(1)
		}
		if at.Before(link.last) {
			s.faults["message reordered"]++
		} else {
			link.last = at
		}
		s.push(&simEvent{at: at, key: mix(from, to, link.sent, uint64(c)), run: func() { s.deliver(from, to, kind, body) }})
	}
}

func (s *sim) deliver(from, to uint64, kind uint8, body []byte) {
	n := s.node(to)
	if n == nil || n.life == nil || n.life.alone || !n.life.opened.Load() || n.life.closing.Load() || s.node(from).forgotten {
		return
	}
	if n.thaws() > 0 {
		s.after(n.thaws(), func() { s.deliver(from, to, kind, body) })
		return
	}
	s.note("%d>%d kind %d, %d bytes, %08x", from, to, kind, len(body), crc32.ChecksumIEEE(body))
	s.asideFrame(n.life, kind, from, body)
	defer n.life.caught()
	if err := n.life.group.Receive(kind, from, body); err != nil {
		s.worked("messages refused", 1)
		s.note("refused: %v", err)
	}
}

// fetch sends a bulk request to a peer.
func (l *simLife) fetch(ctx context.Context, from uint64, request []byte) (io.ReadCloser, error) {
	s := l.s
	switch cost := l.n.cost.Load(); request[0] {
	case wire.BulkState:
		cost.stateRequests.Add(1)
	case wire.BulkContent, wire.BulkContents:
		cost.contentRequests.Add(1)
	}
	response, err := s.ask(l.n.id, from, request)
	switch {
	case l.dead.Load():
		return nil, errSimDeath
	case err != nil:
		return nil, err
	}
	return io.NopCloser(response), nil
}

// ask makes a peer serve a bulk request. The response may be truncated.
func (s *sim) ask(by, of uint64, request []byte) (io.Reader, error) {
	s.mu.Lock()
	there, back := s.link(by, of), s.link(of, by)
	there.asked++
	rng := mrand.New(mrand.NewPCG(mix(s.seed, by, of, 7), there.asked))
	s.mu.Unlock()
	time.Sleep(s.plan.latency/2 + time.Duration(rng.Int64N(int64(s.plan.latency))))
	n := s.node(of)
	var life *simLife
	s.mu.Lock()
	if n != nil {
		life = n.life
	}
	cut := there.cut || back.cut || there.failure != linkWorks || back.failure != linkWorks
	s.mu.Unlock()
	if cut || life == nil || life.alone || !life.opened.Load() || life.closing.Load() || n.thaws() > 0 {
		return nil, errors.New("no connection")
	}
	var response bytes.Buffer
	if err := life.group.Bulk(life.group.ctx, request, &response); err != nil {
		return nil, err
	}
	transfer := min(s.node(by).transferTime(response.Len()), simMaxQueue)
	if request[0] == wire.BulkState {
		transfer += time.Duration(s.stateDelay.Load())
	}
	time.Sleep(transfer + s.plan.latency/2 + time.Duration(rng.Int64N(int64(s.plan.latency))))
	s.mu.Lock()
	defer s.mu.Unlock()
	if life.dead.Load() || back.cut || !s.healing && rng.Float64() < s.plan.loss {
		s.faults["bulk answer broken off"]++
		return io.MultiReader(bytes.NewReader(response.Bytes()[:rng.IntN(response.Len()+1)]), iotest.ErrReader(io.ErrUnexpectedEOF)), nil
	}
	return &response, nil
}
