package image

import (
	"crypto/x509"
	"encoding/pem"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestCACertificates checks that the bundle contains the public root CAs, including the Let's
// Encrypt root that many trace collectors use.
func TestCACertificates(t *testing.T) {
	text, err := CACertificates()
	require.NoError(t, err)
	var names []string
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		c, err := x509.ParseCertificate(block.Bytes)
		require.NoError(t, err)
		require.True(t, c.IsCA)
		names = append(names, c.Subject.CommonName)
	}
	require.Greater(t, len(names), 100)
	require.Contains(t, names, "ISRG Root X1")
}
