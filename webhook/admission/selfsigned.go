package admission

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"math/big"
	"sync/atomic"
	"time"

	admissionregistrationv1 "k8s.io/api/admissionregistration/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// Lifetimes of the self-signed certificates. The serving certificate is renewed when a third of its
// lifetime remains. The CA stays the same, so the API server is not affected.
const (
	caLifetime          = 10 * 365 * 24 * time.Hour
	certificateLifetime = 90 * 24 * time.Hour
	// backdated is how far NotBefore is set in the past, to tolerate clock skew between the issuer
	// and verifiers.
	backdated = 24 * time.Hour
)

// selfSigned maintains a CA and a serving certificate in a Secret that all webhook servers share,
// and publishes the CA in the webhook configurations. The first server to start creates them, and
// the others reuse them.
type selfSigned struct {
	SelfSigned
	client client.Client // uncached
	log    *slog.Logger

	current atomic.Pointer[tls.Certificate]
}

// GetCertificate implements the callback of the same name in tls.Config.
func (s *selfSigned) GetCertificate(*tls.ClientHelloInfo) (*tls.Certificate, error) {
	if c := s.current.Load(); c != nil {
		return c, nil
	}
	return nil, errors.New("the webhook certificate has not been loaded yet")
}

// run reconciles the Secret and the configurations periodically until ctx is done. It retries
// quickly after a failure, because the configurations may be applied after the Deployment, or
// another server may have won a race.
func (s *selfSigned) run(ctx context.Context) {
	every, soon := s.Every, time.Second
	if every == 0 {
		every = 30 * time.Second
	}
	for {
		wait := every
		if err := s.reconcile(ctx); err != nil && ctx.Err() == nil {
			wait = min(every, soon)
			if !apierrors.IsConflict(err) {
				s.log.Warn("cannot reconcile the self-signed certificate; keeping the current certificate", "err", err)
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(wait):
		}
	}
}

// reconcile brings the certificate and the webhook configurations up to date.
func (s *selfSigned) reconcile(ctx context.Context) error {
	caCert, err := s.certificate(ctx)
	if err != nil {
		return fmt.Errorf("secret %s/%s: %w", s.Namespace, s.Secret, err)
	}
	if err := s.publishToMutating(ctx, s.Configuration, caCert); err != nil {
		return err
	}
	// A canary has no configuration for meshes, and neither have the manifests of earlier releases.
	err = s.publishToMutating(ctx, meshConfiguration(s.Configuration), caCert)
	if apierrors.IsNotFound(err) || apierrors.IsForbidden(err) {
		err = nil
	}
	validating := &admissionregistrationv1.ValidatingWebhookConfiguration{}
	if err := s.client.Get(ctx, client.ObjectKey{Name: s.Configuration}, validating); err != nil {
		return err
	}
	beforeValidating := validating.DeepCopy()
	for i := range validating.Webhooks {
		validating.Webhooks[i].ClientConfig.CABundle = caCert
	}
	return errors.Join(err, s.patch(ctx, validating, beforeValidating))
}

// publishToMutating writes the CA certificate into a MutatingWebhookConfiguration.
func (s *selfSigned) publishToMutating(ctx context.Context, name string, caCert []byte) error {
	mutating := &admissionregistrationv1.MutatingWebhookConfiguration{}
	if err := s.client.Get(ctx, client.ObjectKey{Name: name}, mutating); err != nil {
		return err
	}
	before := mutating.DeepCopy()
	for i := range mutating.Webhooks {
		mutating.Webhooks[i].ClientConfig.CABundle = caCert
	}
	return s.patch(ctx, mutating, before)
}

// patch updates a webhook configuration if its CA bundle has changed. It fails with a conflict if
// another writer got there first.
func (s *selfSigned) patch(ctx context.Context, now, before client.Object) error {
	p := client.MergeFromWithOptions(before, client.MergeFromWithOptimisticLock{})
	data, err := p.Data(now)
	if err != nil || !bytes.Contains(data, []byte("caBundle")) {
		return err
	}
	return s.client.Patch(ctx, now, p)
}

// certificate loads the certificate from the Secret, creating or renewing it as needed, and returns
// the CA certificate.
func (s *selfSigned) certificate(ctx context.Context) (caCert []byte, err error) {
	key := client.ObjectKey{Namespace: s.Namespace, Name: s.Secret}
	for range 5 { // retry after conflicts with other servers
		secret := &corev1.Secret{}
		err = s.client.Get(ctx, key, secret)
		absent := apierrors.IsNotFound(err)
		if err != nil && !absent {
			return nil, err
		}
		changed, err2 := s.renew(secret)
		switch {
		case err2 != nil:
			return nil, err2
		case absent:
			secret.Namespace, secret.Name, secret.Type = s.Namespace, s.Secret, corev1.SecretTypeTLS
			err = s.client.Create(ctx, secret)
		case changed:
			err = s.client.Update(ctx, secret)
		}
		if apierrors.IsConflict(err) || apierrors.IsAlreadyExists(err) {
			continue
		}
		if err != nil {
			return nil, err
		}
		pair, err := tls.X509KeyPair(secret.Data[corev1.TLSCertKey], secret.Data[corev1.TLSPrivateKeyKey])
		if err != nil {
			return nil, err
		}
		if old := s.current.Swap(&pair); old == nil || !bytes.Equal(old.Certificate[0], pair.Certificate[0]) {
			s.log.Info("serving with a self-signed certificate", "until", pair.Leaf.NotAfter)
		}
		return secret.Data[corev1.ServiceAccountRootCAKey], nil
	}
	return nil, err
}

const caKeyName = "ca.key"

// renew regenerates the CA or the serving certificate if it is missing, invalid or close to expiry.
// It reports whether the Secret changed.
func (s *selfSigned) renew(secret *corev1.Secret) (changed bool, err error) {
	now := time.Now()
	if s.Now != nil {
		now = s.Now()
	}
	d := secret.Data
	if d == nil {
		d = map[string][]byte{}
		secret.Data = d
	}
	caCert, err := tls.X509KeyPair(d[corev1.ServiceAccountRootCAKey], d[caKeyName])
	if err != nil || now.Before(caCert.Leaf.NotBefore) || now.After(caCert.Leaf.NotAfter.Add(-certificateLifetime)) {
		changed = true
		d[corev1.ServiceAccountRootCAKey], d[caKeyName], err = issue(nil, now, caLifetime, "remora-webhook")
		if err != nil {
			return false, err
		}
		if caCert, err = tls.X509KeyPair(d[corev1.ServiceAccountRootCAKey], d[caKeyName]); err != nil {
			return false, err
		}
	}
	name := s.Service + "." + s.Namespace + ".svc"
	roots := x509.NewCertPool()
	roots.AddCert(caCert.Leaf)
	pair, err := tls.X509KeyPair(d[corev1.TLSCertKey], d[corev1.TLSPrivateKeyKey])
	if err == nil && now.Before(pair.Leaf.NotAfter.Add(-certificateLifetime/3)) {
		_, err = pair.Leaf.Verify(x509.VerifyOptions{DNSName: name, Roots: roots, CurrentTime: now})
		if err == nil {
			return changed, nil
		}
	}
	d[corev1.TLSCertKey], d[corev1.TLSPrivateKeyKey], err = issue(&caCert, now, certificateLifetime, name, s.Service+"."+s.Namespace+".svc.cluster.local")
	return true, err
}

// issue creates a certificate for names, signed by caCert. If caCert is nil, it creates a
// self-signed CA.
func issue(caCert *tls.Certificate, now time.Time, life time.Duration, names ...string) (certificate, key []byte, err error) {
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	serial, err := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 120))
	if err != nil {
		return nil, nil, err
	}
	c := &x509.Certificate{
		SerialNumber: serial, Subject: pkix.Name{CommonName: names[0]}, NotBefore: now.Add(-backdated), NotAfter: now.Add(life),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}, DNSNames: names, BasicConstraintsValid: true,
	}
	parent, signer := c, any(private)
	if caCert == nil {
		c.IsCA, c.KeyUsage, c.ExtKeyUsage, c.DNSNames = true, x509.KeyUsageCertSign, nil, nil
	} else {
		parent, signer = caCert.Leaf, caCert.PrivateKey
	}
	der, err := x509.CreateCertificate(rand.Reader, c, parent, &private.PublicKey, signer)
	if err != nil {
		return nil, nil, err
	}
	keyDER, err := x509.MarshalECPrivateKey(private)
	if err != nil {
		return nil, nil, err
	}
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: keyDER}), nil
}
