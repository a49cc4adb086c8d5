package identity

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"
	"sync"
	"time"
)

// In a cluster each node has an authority of its own, whose root names the node. A peer is on the node whose
// root vouches for it, whatever its own certificate says.
const nodeScheme = "remora-node"

func nodeURIs(node string) []*url.URL {
	if node == "" {
		return nil
	}
	return []*url.URL{{Scheme: nodeScheme, Host: node}}
}

// NodeOf is the node that a root names; empty in dev mode.
func NodeOf(root *x509.Certificate) string {
	if len(root.URIs) != 1 || root.URIs[0].Scheme != nodeScheme {
		return ""
	}
	return root.URIs[0].Host
}

// ParseRoots reads the roots that a node has published, and refuses those that name another.
func ParseRoots(text, node string) ([]*x509.Certificate, error) {
	roots, _, err := parsePEM([]byte(text))
	if err != nil {
		return nil, fmt.Errorf("authority of node %s: %w", node, err)
	}
	for _, root := range roots {
		if NodeOf(root) != node {
			return nil, fmt.Errorf("authority of node %s: it names node %q", node, NodeOf(root))
		}
	}
	return roots, nil
}

// Roots are the authority's own, as PEM.
func (ca *CA) Roots() string {
	ca.mu.Lock()
	defer ca.mu.Unlock()
	text, _ := encodePEM(ca.roots, nil) // only a key can fail
	return string(text)
}

// PEM is the chain and the key.
func (c *Credentials) PEM() (string, error) {
	text, err := encodePEM(c.Chain, c.Key)
	return string(text), err
}

// Handed are credentials that the node plugin hands over, again and again. Safe for concurrent use.
type Handed struct {
	mu                sync.Mutex
	certPEM, rootsPEM string
	cert              *tls.Certificate
	roots             *x509.CertPool
}

// Set takes a chain with its key, and the roots to trust. With an error, those before go on.
func (h *Handed) Set(certPEM, rootsPEM string) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if certPEM != h.certPEM {
		cert, err := tls.X509KeyPair([]byte(certPEM), []byte(certPEM))
		if err != nil {
			return fmt.Errorf("credentials: %w", err)
		}
		h.certPEM, h.cert = certPEM, &cert
	}
	if rootsPEM != h.rootsPEM || h.roots == nil {
		h.rootsPEM, h.roots = rootsPEM, x509.NewCertPool()
		h.roots.AppendCertsFromPEM([]byte(rootsPEM))
	}
	return nil
}

// TLS is as Files.TLS.
func (h *Handed) TLS() (*tls.Certificate, *x509.CertPool, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.cert == nil {
		return nil, nil, errors.New("the node plugin has given no certificate: upgrade it to this sidecar's version")
	}
	return h.cert, h.roots, inTime(h.cert.Leaf, time.Now())
}
