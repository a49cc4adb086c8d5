package volumekey

import (
	"context"
	"encoding/hex"

	corev1 "k8s.io/api/core/v1"
)

// Escrow is what a node keeps on its disk so that a key survives the loss of its Secrets. It is useless
// alone: it has either the node's Share, or the key as wrapped by the key service.
type Escrow struct {
	KeyID     string `json:"keyID"`
	Share     string `json:"share,omitempty"` // in hexadecimal
	Wrapped   string `json:"wrapped,omitempty"`
	WrappedBy string `json:"wrappedBy,omitempty"`
}

// Escrow returns a node's Escrow for a key. The Secret has only the name and the labels of the key's Secret.
// The Service may be nil.
func (s *Service) Escrow(ctx context.Context, secret *corev1.Secret, keyID string, key []byte, node string) (Escrow, error) {
	if !s.Wraps() {
		return Escrow{KeyID: keyID, Share: hex.EncodeToString(Split(key, node))}, nil
	}
	err := s.Write(ctx, secret, key)
	return Escrow{KeyID: keyID, Wrapped: string(secret.Data[fieldWrapped]), WrappedBy: string(secret.Data[fieldWrappedBy])}, err
}

// Data returns the data of a Secret with the wrapped key, or nil if the Escrow has a Share.
func (e Escrow) Data() map[string][]byte {
	if e.Wrapped == "" {
		return nil
	}
	return map[string][]byte{fieldWrapped: []byte(e.Wrapped), fieldWrappedBy: []byte(e.WrappedBy)}
}

// OwnShare returns the Escrow's Share, or ErrCorruptShare.
func (e Escrow) OwnShare() (Share, error) {
	share, _ := hex.DecodeString(e.Share) // Check rejects what was decoded before an error
	return share, Share(share).Check()
}

// Current reports whether the Escrow is intact, and is for the given key and Version.
func (e Escrow) Current(keyID string, latest Version) bool {
	_, err := e.OwnShare()
	return e.KeyID == keyID && VersionOf(&corev1.Secret{Data: e.Data()}) == latest && (latest != "" || err == nil)
}
