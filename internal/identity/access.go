package identity

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
)

// Access is one end's part of TLS with a service of one node.
type Access struct {
	Address     string `json:"address,omitempty"`     // HOST:PORT of the service
	Certificate string `json:"certificate,omitempty"` // PEM, with its key; a client may have none
	Roots       string `json:"roots,omitempty"`       // PEM: the node's authority
}

// Server wants a certificate of the node's authority of each client.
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

// Client wants the certificate of the server to name the service as its tenant.
func (a Access) Client(service string) (*tls.Config, error) {
	cfg, err := a.Server()
	if err != nil {
		return nil, err
	}
	cfg.ServerName, cfg.InsecureSkipVerify = service, true // the certificate names no address: it is checked here
	cfg.VerifyConnection = func(s tls.ConnectionState) error {
		if id, err := FromCertificate(s.PeerCertificates[0]); err != nil || id.Tenant != service {
			return fmt.Errorf("the certificate at %s is not that of %s", a.Address, service)
		}
		_, err := s.PeerCertificates[0].Verify(x509.VerifyOptions{Roots: cfg.ClientCAs})
		return err
	}
	return cfg, nil
}
