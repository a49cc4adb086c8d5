package identity

import (
	"cmp"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"io/fs"
	"math/big"
	"os"
	"path/filepath"
	"sync"
	"time"
)

// Files in a CA's directory.
const (
	caFile    = "ca.pem"    // the issuing root certificate and its key; mode 0600
	rootsFile = "roots.pem" // all trusted roots, the issuing root first
)

const (
	rootValidity = 10 * 365 * 24 * time.Hour
	// Validity is the default lifetime of a certificate.
	Validity = time.Hour
	// skew is the tolerated clock difference between nodes. Certificates are backdated by this
	// much.
	skew = 5 * time.Minute
)

// CA is the certificate authority of dev mode or of one node, stored in a directory. Only one
// process (the supervisor or the node plugin) may open it at a time. It is safe for concurrent use.
type CA struct {
	dir  string
	node string // node name; empty in dev mode
	now  func() time.Time

	mu    sync.Mutex // guards the fields below; held while writing files
	cert  *x509.Certificate
	key   crypto.Signer
	roots []*x509.Certificate
}

// OpenCA opens the CA in dir, creating it if necessary. It rotates a root that is in the last tenth
// of its lifetime. now is the clock; nil means time.Now.
func OpenCA(dir string, now func() time.Time) (*CA, error) { return OpenNodeCA(dir, "", now) }

// OpenNodeCA is like OpenCA, for the CA of one node in a cluster.
func OpenNodeCA(dir, node string, now func() time.Time) (*CA, error) {
	if now == nil {
		now = time.Now
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("certificate authority: %w", err)
	}
	ca := &CA{dir: dir, node: node, now: now}
	err := ca.read()
	if errors.Is(err, fs.ErrNotExist) {
		err = ca.Rotate()
	}
	if err != nil {
		return nil, err
	}
	if ca.cert.NotAfter.Sub(now()) < rootValidity/10 {
		return ca, ca.Rotate()
	}
	return ca, nil
}

func (ca *CA) read() error {
	path := filepath.Join(ca.dir, caFile)
	certs, key, err := readPEM(path)
	if err != nil {
		return err
	}
	again := "; remove the directory to create a new CA, and restart all processes that use its certificates"
	if len(certs) != 1 || key == nil || !certs[0].IsCA || !samePublic(certs[0], key) {
		return fmt.Errorf("%s: expected exactly one root certificate and its key%s", path, again)
	}
	ca.cert, ca.key = certs[0], key
	ca.roots, _, err = readPEM(filepath.Join(ca.dir, rootsFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w%s", err, again)
	}
	if !contains(ca.roots, ca.cert) {
		return fmt.Errorf("%s: does not contain the root certificate from %s%s", filepath.Join(ca.dir, rootsFile), caFile, again)
	}
	return nil
}

// Rotate creates a new root. Older roots stay trusted until they expire, so that the new trust
// bundle can be distributed (Write) while certificates of the old root are still in use.
func (ca *CA) Rotate() error {
	ca.mu.Lock()
	defer ca.mu.Unlock()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}
	now := ca.now()
	root := &x509.Certificate{
		Subject:   pkix.Name{CommonName: fmt.Sprintf("remora %.36s %s", cmp.Or(ca.node, "dev"), now.UTC().Format(time.DateTime))},
		URIs:      nodeURIs(ca.node),
		NotBefore: now.Add(-skew), NotAfter: now.Add(rootValidity),
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true, KeyUsage: x509.KeyUsageCertSign,
	}
	cert, err := sign(root, root, key, key)
	if err != nil {
		return err
	}
	roots := []*x509.Certificate{cert}
	for _, r := range ca.roots {
		if now.Before(r.NotAfter) {
			roots = append(roots, r)
		}
	}
	// Write the trust bundle first. After a crash between the two writes, the old root still issues
	// certificates and is still trusted.
	if err := writePEM(filepath.Join(ca.dir, rootsFile), 0o644, roots, nil); err != nil {
		return err
	}
	if err := writePEM(filepath.Join(ca.dir, caFile), 0o600, []*x509.Certificate{cert}, key); err != nil {
		return err
	}
	ca.cert, ca.key, ca.roots = cert, key, roots
	return nil
}

// Issue creates a certificate and a new key for id. A zero validity means Validity.
func (ca *CA) Issue(id Identity, validity time.Duration) (*Credentials, error) {
	if err := id.Validate(); err != nil {
		return nil, fmt.Errorf("certificate of %s: %w", id, err)
	}
	if validity == 0 {
		validity = Validity
	}
	ca.mu.Lock()
	defer ca.mu.Unlock()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	now := ca.now()
	ends := now.Add(validity)
	if ends.After(ca.cert.NotAfter) {
		ends = ca.cert.NotAfter
	}
	leaf := &x509.Certificate{
		Subject:   pkix.Name{CommonName: commonName(id)},
		URIs:      id.URIs(),
		NotBefore: now.Add(-skew), NotAfter: ends,
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageDigitalSignature,
		ExtKeyUsage:           []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth},
	}
	cert, err := sign(leaf, ca.cert, key, ca.key)
	if err != nil {
		return nil, fmt.Errorf("certificate of %s: %w", id, err)
	}
	return &Credentials{Chain: []*x509.Certificate{cert}, Key: key, Roots: append([]*x509.Certificate{}, ca.roots...)}, nil
}

// commonName returns a label for people who inspect a certificate. No code reads it, and X.509
// limits it to 64 bytes.
func commonName(id Identity) string {
	name := id.String()
	return name[:min(len(name), 64)]
}

func sign(cert, parent *x509.Certificate, key, signer crypto.Signer) (*x509.Certificate, error) {
	serial, err := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 127))
	if err != nil {
		return nil, err
	}
	cert.SerialNumber = serial.Add(serial, big.NewInt(1)) // serial numbers must be positive
	der, err := x509.CreateCertificate(rand.Reader, cert, parent, key.Public(), signer)
	if err != nil {
		return nil, err
	}
	return x509.ParseCertificate(der)
}

func contains(certs []*x509.Certificate, cert *x509.Certificate) bool {
	for _, c := range certs {
		if c.Equal(cert) {
			return true
		}
	}
	return false
}
