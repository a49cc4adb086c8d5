package image

import (
	"bytes"
	"encoding/pem"

	"golang.org/x/crypto/x509roots/fallback/bundle"
)

// CACertificates returns Mozilla's root CA certificates in PEM format. They come from a Go module
// whose version is pinned in go.mod, which keeps images reproducible.
//
// The result includes CAs that Mozilla trusts only for certificates issued before a certain date. A
// PEM file cannot express that constraint, and those older certificates are still valid.
func CACertificates() ([]byte, error) {
	var b bytes.Buffer
	for root := range bundle.Roots() {
		if err := pem.Encode(&b, &pem.Block{Type: "CERTIFICATE", Bytes: root.Certificate}); err != nil {
			return nil, err
		}
	}
	return b.Bytes(), nil
}
