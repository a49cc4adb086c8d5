package controller

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/identity"
	"github.com/remora-storage/remora/volume/health"
)

const (
	pollEvery   = time.Second
	pollTimeout = 3 * time.Second
	maxReport   = 16 << 20
	// Decoding reports takes most of the controller's CPU time. With more than manyNodes, it polls
	// only as often as sidecars and keepers report to their plugins.
	manyNodes = 250
)

// reports polls the health reports of all nodes independently, so that a dead node delays no other.
type reports struct {
	running *sync.WaitGroup
	log     *slog.Logger
	polls   map[health.Contact]*poll
	began   bool // every node has been polled at least once
}

type poll struct {
	stop   context.CancelFunc
	asked  atomic.Bool
	report atomic.Pointer[health.Node]
	slowly atomic.Bool // the cluster has more than manyNodes
}

// attach adds each node's latest report to the State, and starts and stops pollers to match the
// nodes' contacts.
func (r *reports) attach(ctx context.Context, s *rules.State) {
	polls, asked := map[health.Contact]*poll{}, true
	for _, m := range s.Contacts {
		contact := health.ParseContact(m.Name, m.Data)
		contact.Keeper, contact.Blocked = "", ""
		n, exists := s.Nodes[contact.Node]
		if !exists {
			continue
		}
		p := r.polls[contact]
		if p == nil {
			ctx, stop := context.WithCancel(ctx)
			p = &poll{stop: stop}
			r.running.Go(func() { p.run(ctx, contact, r.log) })
		}
		delete(r.polls, contact)
		polls[contact], asked = p, asked && p.asked.Load()
		p.slowly.Store(len(s.Contacts) > manyNodes)
		n.Report = p.report.Load()
		s.Nodes[contact.Node] = n
	}
	for _, p := range r.polls {
		p.stop()
	}
	r.polls, r.began = polls, r.began || asked
}

// asked reports whether every node has been polled at least once. Only then does a missing report
// mean that a node is unresponsive.
func (r *reports) asked() bool { return r.began }

func (p *poll) run(ctx context.Context, contact health.Contact, log *slog.Logger) {
	over := &http.Client{Timeout: pollTimeout, Transport: &http.Transport{TLSClientConfig: &tls.Config{
		MinVersion:         tls.VersionTLS13,
		InsecureSkipVerify: true, // the certificate has no host name; verifyPlugin checks it instead
		VerifyConnection:   func(s tls.ConnectionState) error { return verifyPlugin(s.PeerCertificates[0], contact) },
	}}}
	defer over.CloseIdleConnections()
	for {
		report, err := fetch(ctx, over, "https://"+contact.Plugin+health.Path)
		if before := p.report.Swap(report); err != nil && ctx.Err() == nil && (before != nil || !p.asked.Load()) {
			log.Warn("node plugin is not responding", "node", contact.Node, "err", err)
		}
		p.asked.Store(true)
		interval := pollEvery
		if p.slowly.Load() { // with jitter, because a burst of polls would delay a pass
			interval = health.Every*3/4 + rand.N(health.Every/2)
		}
		if !backoff.Sleep(ctx, interval) {
			return
		}
	}
}

// verifyPlugin checks that a certificate belongs to the node's plugin, and not to another pod that
// has taken over its address.
func verifyPlugin(leaf *x509.Certificate, contact health.Contact) error {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(contact.Authority))
	if id, err := identity.FromCertificate(leaf); err != nil || id.Tenant != health.PluginTenant {
		return errors.New("the certificate does not belong to a node plugin")
	}
	_, err := leaf.Verify(x509.VerifyOptions{Roots: roots})
	return err
}

func fetch(ctx context.Context, over *http.Client, url string) (*health.Node, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	res, err := over.Do(req)
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	text, err := io.ReadAll(io.LimitReader(res.Body, maxReport))
	var report health.Node
	if err = cmp.Or(err, json.Unmarshal(text, &report)); err != nil {
		return nil, err
	}
	return &report, nil
}
