package image

import (
	"bytes"
	"encoding/pem"

	"golang.org/x/crypto/x509roots/fallback/bundle"
)

// Authorities are the certificates of Mozilla's list, in PEM form, as the Go project keeps it in a module: go.mod says which edition, so
// that equal sources make equal images. An authority that Mozilla trusts for older certificates only is there too: a file cannot say
// so, and those certificates are good.
func CACertificates() ([]byte, error) {
	var b bytes.Buffer
	for root := range bundle.Roots() {
		if err := pem.Encode(&b, &pem.Block{Type: "CERTIFICATE", Bytes: root.Certificate}); err != nil {
			return nil, err
		}
	}
	return b.Bytes(), nil
}
