package delivery

import (
	"crypto/ed25519"
	"crypto/hmac"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"math/big"

	"github.com/remora-storage/remora/internal/recoverykey"
	"github.com/remora-storage/remora/volume"
)

// IdentitySecret names the Secret in v1alpha1.KeysNamespace that holds the seed of the Identity.
const IdentitySecret = "controller-identity"

// Identity holds the controller's private keys. No data depends on them.
type Identity struct {
	GrantKey volume.GrantKey
	Offers   recoverykey.Private
	// Certificate is self-signed. Node plugins compare only its public key with PublicKey.
	Certificate tls.Certificate
	PublicKey   ed25519.PublicKey
}

// NewIdentity derives an Identity from a secret seed.
func NewIdentity(seed []byte) Identity {
	derive := func(purpose string) (key [sha256.Size]byte) {
		mac := hmac.New(sha256.New, seed)
		mac.Write([]byte("remora/v1/controller/" + purpose))
		return [sha256.Size]byte(mac.Sum(nil))
	}
	grants, client := derive("grants"), derive("certificate")
	key, template := ed25519.NewKeyFromSeed(client[:]), &x509.Certificate{SerialNumber: big.NewInt(1)}
	der, _ := x509.CreateCertificate(nil, template, template, key.Public(), key) // Ed25519 needs no randomness, and cannot fail
	return Identity{GrantKey: grants[:], Offers: recoverykey.Derive(derive("offers")), PublicKey: key.Public().(ed25519.PublicKey),
		Certificate: tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}}
}
