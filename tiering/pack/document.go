package pack

import (
	"encoding/json"
	"fmt"
	"io"

	"github.com/remora-storage/remora/cachefs/seal"
)

// MaxDocument is the maximum size in bytes of a manifest or catalog, both stored and decoded.
const MaxDocument = 64 << 20

// sealDocument encodes v as an object with a single encrypted frame of JSON.
func sealDocument(object string, magic [4]byte, v any, keys *seal.Keys, random io.Reader) ([]byte, error) {
	content, err := json.Marshal(v)
	if err == nil && len(content) > MaxDocument/2 {
		err = fmt.Errorf("document of %d bytes exceeds the limit of %d bytes", len(content), MaxDocument/2)
	}
	if err != nil {
		return nil, fmt.Errorf("write %s: %w", object, err)
	}
	head, s, err := newSealer(object, magic, keys, random)
	if err != nil {
		return nil, err
	}
	return s.seal(head, frameDocument, 0, content), nil
}

// openDocument decodes the output of sealDocument into v. It overwrites b.
func openDocument(object string, magic [4]byte, b []byte, keys *seal.Keys, v any) error {
	s, err := openSealer(object, magic, keys, b)
	if err != nil {
		return err
	}
	content, err := s.open(nil, frameDocument, 0, b[HeadSize:], MaxDocument)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(content, v); err != nil {
		return fmt.Errorf("%w: %s: %w", ErrDamaged, object, err)
	}
	return nil
}
