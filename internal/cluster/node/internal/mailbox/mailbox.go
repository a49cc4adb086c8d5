// Package mailbox holds the requests for snapshots and metrics until a sidecar or keeper responds. The
// requests are delivered as part of that process's view, because a NetworkPolicy or a service mesh may
// block direct connections.
package mailbox

import (
	"context"
	"crypto/rand"
	"slices"
	"sync"

	"github.com/remora-storage/remora/internal/snapshotapi"
	"github.com/remora-storage/remora/sidecar/podsocket"
	"github.com/remora-storage/remora/telemetry"
)

// Recipient addresses a request.
type Recipient struct {
	Pod string // the pod's UID
	// Without a pod, the request is for whichever process serves this volume of this tenant.
	Tenant, Volume string
}

type pending struct {
	podsocket.Request
	to       Recipient
	response chan podsocket.Response
	parts    []byte // the beginning of the body
}

// Mailbox holds the pending requests of a node. It is safe for concurrent use.
type Mailbox struct {
	arrived func()

	mu      sync.Mutex
	pending []pending
}

// New returns an empty Mailbox, which calls arrived after each new request.
func New(arrived func()) *Mailbox { return &Mailbox{arrived: arrived} }

// Send keeps a request until its response arrives or ctx is canceled.
func (m *Mailbox) Send(ctx context.Context, to Recipient, route snapshotapi.Route) (podsocket.Response, error) {
	p := pending{to: to, response: make(chan podsocket.Response, 1),
		ID: rand.Text(), Route: route, Traceparent: telemetry.Traceparent(ctx)}
	m.mu.Lock()
	m.pending = append(m.pending, p)
	m.mu.Unlock()
	defer m.take(p.ID)
	m.arrived()
	select {
	case response := <-p.response:
		return response, nil
	case <-ctx.Done():
		return podsocket.Response{}, ctx.Err()
	}
}

// For returns the pending requests for a process, given its volumes and the UID of its pod. A keeper
// passes an empty UID.
func (m *Mailbox) For(pod string, served []podsocket.Assigned) (all []podsocket.Request) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, p := range m.pending {
		addressed := func(a podsocket.Assigned) bool { return a.Namespace == p.to.Tenant && a.Name == p.to.Volume }
		if pod != "" && p.to.Pod == pod || slices.ContainsFunc(served, addressed) {
			all = append(all, p.Request)
		}
	}
	return all
}

// Respond completes a request. The random request ID authenticates the response, because only the
// addressed process knows it.
func (m *Mailbox) Respond(response podsocket.Response) {
	if response.More {
		m.addPart(response)
	} else if p, found := m.take(response.ID); found {
		response.Body = append(p.parts, response.Body...)
		p.response <- response
	}
}

// maxBody limits a response. A longer one is truncated, which its reader notices.
const maxBody = 4 << 20

func (m *Mailbox) addPart(part podsocket.Response) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if i := slices.IndexFunc(m.pending, func(p pending) bool { return p.ID == part.ID }); i >= 0 && len(m.pending[i].parts) < maxBody {
		m.pending[i].parts = append(m.pending[i].parts, part.Body...)
	}
}

func (m *Mailbox) take(id string) (pending, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	i := slices.IndexFunc(m.pending, func(p pending) bool { return p.ID == id })
	if i < 0 {
		return pending{}, false
	}
	p := m.pending[i]
	m.pending = slices.Delete(m.pending, i, i+1)
	return p, true
}
