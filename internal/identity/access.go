package identity

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
)

// Access holds the TLS settings of a client or server of a node-local service.
type Access struct {
	Address     string `json:"address,omitempty"`     // HOST:PORT of the service
	Certificate string `json:"certificate,omitempty"` // PEM certificate and key; optional for a client
	Roots       string `json:"roots,omitempty"`       // PEM certificates of the node's CA
}

// Server returns a TLS configuration that requires client certificates signed by the node's CA.
func (a Access) Server() (*tls.Config, error) {
	cfg := &tls.Config{MinVersion: tls.VersionTLS13, ClientAuth: tls.RequireAndVerifyClientCert,
		ClientCAs: x509.NewCertPool(), SessionTicketsDisabled: true}
	cfg.ClientCAs.AppendCertsFromPEM([]byte(a.Roots))
	if a.Certificate == "" {
		return cfg, nil
	}
	cert, err := tls.X509KeyPair([]byte(a.Certificate), []byte(a.Certificate))
	cfg.Certificates = []tls.Certificate{cert}
	return cfg, err
}

// Client returns a TLS configuration that requires the server's certificate to name service as its
// tenant.
func (a Access) Client(service string) (*tls.Config, error) {
	cfg, err := a.Server()
	if err != nil {
		return nil, err
	}
	// The certificate names no address, so VerifyConnection replaces the default verification.
	cfg.ServerName, cfg.InsecureSkipVerify = service, true
	cfg.VerifyConnection = func(s tls.ConnectionState) error {
		if id, err := FromCertificate(s.PeerCertificates[0]); err != nil || id.Tenant != service {
			return fmt.Errorf("the certificate at %s does not belong to service %s", a.Address, service)
		}
		_, err := s.PeerCertificates[0].Verify(x509.VerifyOptions{Roots: cfg.ClientCAs})
		return err
	}
	return cfg, nil
}
