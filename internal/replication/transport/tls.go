package transport

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"

	"github.com/remora-storage/remora/internal/identity"
)

// These are the ALPN protocol names. A change to the wire format gets a new name, and a process
// that supports both versions offers both.
const (
	protoFrames = "remora-frames/1"
	protoBulk   = "remora-bulk/1"
)

// Protocols returns the ALPN protocols that this binary supports.
func Protocols() []string { return []string{protoFrames, protoBulk} }

// refusal is the error for a rejected peer.
type refusal struct {
	reason string // metric label, from a small fixed set
	err    error
}

func (r *refusal) Error() string { return r.err.Error() }
func (r *refusal) Unwrap() error { return r.err }

// tlsConfig returns the configuration for one handshake. Both ends check the peer only through
// verify. An address does not identify a pod, so a client has no server name to compare, and the
// built-in verification of crypto/tls is disabled.
func (t *Transport) tlsConfig(c *conn, server bool, protocols []string) *tls.Config {
	usage := x509.ExtKeyUsageServerAuth
	if server {
		usage = x509.ExtKeyUsageClientAuth
	}
	look := func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		if !slices.ContainsFunc(hello.SupportedProtos, func(p string) bool { return slices.Contains(protocols, p) }) {
			c.foreign = printable([]byte(fmt.Sprintf("%.200q", hello.SupportedProtos)))
		}
		return nil, nil // crypto/tls or verify then rejects the peer with the proper alert
	}
	return &tls.Config{
		GetConfigForClient:          look,
		ServerName:                  t.cfg.Self.Tenant, // lets a keeper route to the tenant's process
		MinVersion:                  tls.VersionTLS13,
		Certificates:                []tls.Certificate{*c.own},
		ClientAuth:                  tls.RequireAnyClientCert,
		InsecureSkipVerify:          true, // VerifyConnection checks the chain instead
		VerifyConnection:            func(s tls.ConnectionState) error { return t.verify(c, s, usage) },
		NextProtos:                  protocols,
		SessionTicketsDisabled:      true, // every connection must present certificates
		DynamicRecordSizingDisabled: true, // small records only add system calls here
		Time:                        t.cfg.Now,
	}
}

// verify performs all checks of a peer during the handshake. The certificate must chain to a
// trusted root, be within its validity period, allow the key usage and belong to this tenant.
func (t *Transport) verify(c *conn, s tls.ConnectionState, usage x509.ExtKeyUsage) error {
	if s.NegotiatedProtocol == "" {
		return &refusal{"protocol", errors.New("the peer negotiated TLS without a Remora protocol (ALPN)")}
	}
	if len(s.PeerCertificates) == 0 {
		return &refusal{"no_certificate", errors.New("the peer presented no certificate")}
	}
	c.leaf, c.chain = s.PeerCertificates[0], s.PeerCertificates
	node, err := t.verifyChain(c, c.roots, usage)
	if err != nil {
		return err
	}
	peer, err := identity.FromCertificate(c.leaf)
	if err != nil {
		return &refusal{"identity", err}
	}
	if peer.Tenant != t.cfg.Self.Tenant {
		return &refusal{"tenant", fmt.Errorf("peer %s belongs to another tenant; only tenant %s is allowed",
			peer, t.cfg.Self.Tenant)}
	}
	c.peer, c.peer.Node = peer, node
	return nil
}

// verifyChain verifies the peer's certificate chain and returns the name of the node whose root CA
// signed it.
func (t *Transport) verifyChain(c *conn, roots *x509.CertPool, usage x509.ExtKeyUsage) (node string, _ error) {
	between := x509.NewCertPool()
	for _, cert := range c.chain[1:] {
		between.AddCert(cert)
	}
	chains, err := c.leaf.Verify(x509.VerifyOptions{Roots: roots, Intermediates: between, CurrentTime: t.cfg.Now(),
		KeyUsages: []x509.ExtKeyUsage{usage}})
	if err == nil {
		return identity.NodeOf(chains[0][len(chains[0])-1]), nil
	}
	var invalid x509.CertificateInvalidError
	if errors.As(err, &invalid) && invalid.Reason == x509.Expired {
		return "", &refusal{"expired", fmt.Errorf("the peer's certificate is expired or not yet valid: %w; "+
			"its issuer must be running, and node clocks must agree", err)}
	}
	if _, ok := errors.AsType[x509.UnknownAuthorityError](err); ok {
		return "", &refusal{"unknown_authority", fmt.Errorf("the peer's certificate is signed by an untrusted CA: %w", err)}
	}
	return "", &refusal{"certificate", err}
}

// handshakeReason returns the metric label for a handshake error.
func handshakeReason(err error) string {
	var refused *refusal
	var notTLS tls.RecordHeaderError
	var netErr net.Error
	var op *net.OpError
	switch {
	case errors.As(err, &refused):
		return refused.reason
	case errors.As(err, &notTLS):
		return "not_tls"
	case errors.As(err, &op) && op.Op == "remote error": // a TLS alert
		return "refused_by_peer"
	case errors.As(err, &netErr) && netErr.Timeout():
		return "timeout"
	}
	return "handshake"
}
