package remote

import (
	"context"
	"sync"
	"time"
)

const (
	// holdPerClient limits a keeper to about 70 refusals a second, however many clients a volume has.
	holdPerClient = 15 * time.Millisecond
	// maxHold leaves a client most of dialTimeout, and keeps its complaints within complaintGap.
	maxHold = 1200 * time.Millisecond
)

// Lobby delays the refusals of a keeper that does not own a volume. A refused client dials again at once, and
// the TLS handshakes of many clients would take the CPU time that the next owner needs to start.
//
// Its zero value is ready for use, and it is safe for concurrent use.
type Lobby struct {
	mu     sync.Mutex
	opened chan struct{} // nil if nobody has waited since the last call of Open
}

// Wait returns when a hello should be refused, or as soon as Open is called. clients is the number of the
// volume's clients.
func (l *Lobby) Wait(ctx context.Context, clients int) {
	l.mu.Lock()
	if l.opened == nil {
		l.opened = make(chan struct{})
	}
	opened := l.opened
	l.mu.Unlock()
	select {
	case <-opened:
	case <-ctx.Done():
	case <-time.After(min(time.Duration(clients-1)*holdPerClient, maxHold)):
	}
}

// Open ends all waits, because the keeper now owns the volume.
func (l *Lobby) Open() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.opened != nil {
		close(l.opened)
		l.opened = nil
	}
}
