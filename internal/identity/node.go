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

// nodeScheme is the URI scheme with which a root certificate names its node. In a cluster, each
// node has its own CA. A peer's node is taken from the root that signed its certificate, never from
// the certificate itself.
const nodeScheme = "remora-node"

func nodeURIs(node string) []*url.URL {
	if node == "" {
		return nil
	}
	return []*url.URL{{Scheme: nodeScheme, Host: node}}
}

// NodeOf returns the node that a root certificate names. It is empty in dev mode.
func NodeOf(root *x509.Certificate) string {
	if len(root.URIs) != 1 || root.URIs[0].Scheme != nodeScheme {
		return ""
	}
	return root.URIs[0].Host
}

// ParseRoots parses the root certificates that a node has published, and rejects any that name
// another node.
func ParseRoots(text, node string) ([]*x509.Certificate, error) {
	roots, _, err := parsePEM([]byte(text))
	if err != nil {
		return nil, fmt.Errorf("parse CA certificates of node %s: %w", node, err)
	}
	for _, root := range roots {
		if NodeOf(root) != node {
			return nil, fmt.Errorf("the CA certificate published by node %s names another node, %q", node, NodeOf(root))
		}
	}
	return roots, nil
}

// Roots returns the CA's root certificates as PEM.
func (ca *CA) Roots() string {
	ca.mu.Lock()
	defer ca.mu.Unlock()
	text, _ := encodePEM(ca.roots, nil) // only encoding a key can fail
	return string(text)
}

// PEM encodes the certificate chain and the key.
func (c *Credentials) PEM() (string, error) {
	text, err := encodePEM(c.Chain, c.Key)
	return string(text), err
}

// Handed holds credentials that the node plugin supplies and periodically renews. It is safe for
// concurrent use.
type Handed struct {
	mu                sync.Mutex
	certPEM, rootsPEM string
	cert              *tls.Certificate
	roots             *x509.CertPool
}

// Set replaces the certificate chain with its key, and the trusted roots. On error, the previous
// credentials remain in use.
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

// TLS returns the certificate and the trusted roots, like Files.TLS.
func (h *Handed) TLS() (*tls.Certificate, *x509.CertPool, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.cert == nil {
		return nil, nil, errors.New("the node plugin provided no certificate: upgrade it to this sidecar's version")
	}
	return h.cert, h.roots, inTime(h.cert.Leaf, time.Now())
}
