package identity

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"
)

// FilesConfig locates a process's credentials.
type FilesConfig struct {
	Dir    string           // directory created by Write
	Now    func() time.Time // clock; nil means time.Now
	Every  time.Duration    // minimum interval between checks of the files; 0 means 1s
	Logger *slog.Logger     // required; logs each reload and each new reload error
}

// Files holds credentials that are reloaded when their files change. It is safe for concurrent use.
type Files struct {
	cfg FilesConfig

	mu        sync.Mutex // guards the fields below; held while reading two small files
	lastCheck time.Time  // time of the last check, on the monotonic clock
	seen      [2]stamp   // stamps of identity.pem and roots.pem at the last load
	cert      *tls.Certificate
	roots     *x509.CertPool
	id        Identity
	bad       string // why the current files were rejected; empty if they are in use
}

// stamp identifies a version of a file. A replaced file has another inode or modification time.
type stamp struct {
	info os.FileInfo
}

func (s stamp) same(o stamp) bool {
	if s.info == nil || o.info == nil {
		return s.info == o.info
	}
	return os.SameFile(s.info, o.info) && s.info.Size() == o.info.Size() && s.info.ModTime().Equal(o.info.ModTime())
}

// Open loads the credentials. They must be consistent and currently valid.
func Open(cfg FilesConfig) (*Files, error) {
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.Every == 0 {
		cfg.Every = time.Second
	}
	f := &Files{cfg: cfg, lastCheck: time.Now()}
	f.seen = f.stamps()
	cert, roots, id, err := load(cfg.Dir)
	if err != nil {
		return nil, fmt.Errorf("load credentials: %w; the parent process, such as `remora dev`, must write them first", err)
	}
	f.cert, f.roots, f.id = cert, roots, id
	_, _, err = f.TLS()
	return f, err
}

// TLS returns the certificate and the trusted roots for one handshake. The pointers stay the same
// until the files change, so callers can compare them to detect a reload. TLS fails if the
// certificate is expired or not yet valid.
func (f *Files) TLS() (*tls.Certificate, *x509.CertPool, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.reload()
	if err := inTime(f.cert.Leaf, f.cfg.Now()); err != nil {
		if f.bad != "" {
			err = fmt.Errorf("%w (the updated files were rejected: %s)", err, f.bad)
		}
		return nil, nil, fmt.Errorf("%s: %w", filepath.Join(f.cfg.Dir, identityFile), err)
	}
	return f.cert, f.roots, nil
}

// Identity returns the identity in the current certificate.
func (f *Files) Identity() Identity {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.reload()
	return f.id
}

// reload loads the files if they have changed. It keeps the previous credentials if the files are
// invalid or only one of them has been updated.
func (f *Files) reload() {
	if time.Since(f.lastCheck) < f.cfg.Every {
		return
	}
	f.lastCheck = time.Now()
	now := f.stamps()
	if now[0].same(f.seen[0]) && now[1].same(f.seen[1]) {
		return
	}
	cert, roots, id, err := load(f.cfg.Dir)
	if err == nil && (id.Tenant != f.id.Tenant || id.Pod != f.id.Pod) {
		err = fmt.Errorf("%s is a certificate of %s, and this process is %s", filepath.Join(f.cfg.Dir, identityFile), id, f.id)
	}
	if err == nil {
		err = inTime(cert.Leaf, f.cfg.Now())
	}
	// Leave f.seen unchanged so that the load is retried: the update may be incomplete.
	if err != nil {
		if f.bad != err.Error() {
			f.cfg.Logger.Warn("cannot reload credentials, keeping the previous ones", "dir", f.cfg.Dir,
				"expires", f.cert.Leaf.NotAfter, "err", err)
		}
		f.bad = err.Error()
		return
	}
	f.seen, f.bad = now, ""
	f.cert, f.roots, f.id = cert, roots, id
	f.cfg.Logger.Info("reloaded credentials", "dir", f.cfg.Dir, "pod", id.String(), "expires", cert.Leaf.NotAfter)
}

func (f *Files) stamps() (s [2]stamp) {
	for i, name := range []string{identityFile, rootsFile} {
		if info, err := os.Stat(filepath.Join(f.cfg.Dir, name)); err == nil {
			s[i].info = info
		}
	}
	return s
}

// load reads the credentials in dir and checks that certificate, key and roots match.
func load(dir string) (*tls.Certificate, *x509.CertPool, Identity, error) {
	path, rootsPath := filepath.Join(dir, identityFile), filepath.Join(dir, rootsFile)
	chain, key, err := readPEM(path)
	if err != nil {
		return nil, nil, Identity{}, err
	}
	rootCerts, _, err := readPEM(rootsPath)
	if err != nil {
		return nil, nil, Identity{}, err
	}
	if key == nil || !samePublic(chain[0], key) {
		return nil, nil, Identity{}, fmt.Errorf("%s: the private key is missing or does not match the certificate", path)
	}
	id, err := FromCertificate(chain[0])
	if err != nil {
		return nil, nil, Identity{}, fmt.Errorf("%s: %w", path, err)
	}
	roots, between := x509.NewCertPool(), x509.NewCertPool()
	for _, c := range rootCerts {
		roots.AddCert(c)
	}
	cert := &tls.Certificate{PrivateKey: key, Leaf: chain[0]}
	for i, c := range chain {
		cert.Certificate = append(cert.Certificate, c.Raw)
		if i > 0 {
			between.AddCert(c)
		}
	}
	// Verify the chain at a time when the leaf is valid. Expiry is checked separately (inTime),
	// because it needs a different error.
	_, err = chain[0].Verify(x509.VerifyOptions{Roots: roots, Intermediates: between, CurrentTime: chain[0].NotAfter,
		KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}})
	if err != nil {
		return nil, nil, Identity{}, fmt.Errorf("%s: the certificate is not signed by a trusted root in %s: %w", path, rootsFile, err)
	}
	return cert, roots, id, nil
}

// errNotInTime means that the certificate has expired or is not yet valid.
var errNotInTime = errors.New("the certificate is expired or not yet valid")

func inTime(c *x509.Certificate, now time.Time) error {
	switch {
	case now.After(c.NotAfter):
		return fmt.Errorf("%w: it expired at %s, and the current time is %s; the issuer (the node plugin, or "+
			"the supervisor in dev mode) must be running and able to write this file", errNotInTime, c.NotAfter.UTC().Format(time.RFC3339), now.UTC().Format(time.RFC3339))
	case now.Before(c.NotBefore):
		return fmt.Errorf("%w: it is valid from %s, and the current time is %s: compare this machine's clock with the issuer's",
			errNotInTime, c.NotBefore.UTC().Format(time.RFC3339), now.UTC().Format(time.RFC3339))
	}
	return nil
}
