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
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/remora-storage/remora/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/identity"
	"github.com/remora-storage/remora/volume/health"
)

const (
	pollEvery   = time.Second
	pollTimeout = 3 * time.Second
	maxReport   = 16 << 20
)

// reports fetches those of all nodes, each at its own pace: a dead node delays no other.
type reports struct {
	running *sync.WaitGroup
	log     *slog.Logger
	polls   map[health.Contact]*poll
	began   bool // every node has answered or failed once
}

type poll struct {
	stop   context.CancelFunc
	asked  atomic.Bool
	report atomic.Pointer[health.Node]
}

// fill gives each node its newest report, and follows the address book.
func (r *reports) attach(ctx context.Context, s *rules.State) {
	polls, asked := map[health.Contact]*poll{}, true
	for _, m := range s.Contacts {
		contact := health.ParseContact(m.Name, m.Data)
		contact.Keeper = ""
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
		n.Report = p.report.Load()
		s.Nodes[contact.Node] = n
	}
	for _, p := range r.polls {
		p.stop()
	}
	r.polls, r.began = polls, r.began || asked
}

// asked tells that a node without a report is one that does not answer.
func (r *reports) asked() bool { return r.began }

func (p *poll) run(ctx context.Context, contact health.Contact, log *slog.Logger) {
	over := &http.Client{Timeout: pollTimeout, Transport: &http.Transport{TLSClientConfig: &tls.Config{
		MinVersion:         tls.VersionTLS13,
		InsecureSkipVerify: true, // the certificate names no address: verifyPlugin checks it
		VerifyConnection:   func(s tls.ConnectionState) error { return verifyPlugin(s.PeerCertificates[0], contact) },
	}}}
	defer over.CloseIdleConnections()
	for {
		report, err := fetch(ctx, over, "https://"+contact.Plugin+health.Path)
		if before := p.report.Swap(report); err != nil && ctx.Err() == nil && (before != nil || !p.asked.Load()) {
			log.Warn("node plugin is not responding", "node", contact.Node, "err", err)
		}
		p.asked.Store(true)
		select {
		case <-ctx.Done():
			return
		case <-time.After(pollEvery):
		}
	}
}

// verifyPlugin tells a node's plugin from whoever else has got its address.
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
