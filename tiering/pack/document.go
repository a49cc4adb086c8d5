package pack

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/internal/readbudget"
)

const (
	// MaxDocument is the maximum size in bytes of a stored manifest or catalog.
	MaxDocument = 64 << 20
	// maxJSON is the maximum size of a document's JSON text.
	maxJSON = MaxDocument / 2
)

// document is the content of an object with a single encrypted frame of JSON.
type document interface{ check() error }

// sealDocument encodes v as an object with a single encrypted frame of JSON.
func sealDocument(object string, magic [4]byte, v any, keys *seal.Keys, random io.Reader) ([]byte, error) {
	content, err := json.Marshal(v)
	if err == nil && len(content) > maxJSON {
		err = fmt.Errorf("%w: the document has %d bytes; allowed: %d", ErrTooLarge, len(content), maxJSON)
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

// openDocument decodes the output of sealDocument into v and validates it, within the read budget of
// ctx. It overwrites b.
func openDocument(ctx context.Context, object string, magic [4]byte, b []byte, keys *seal.Keys, v document) error {
	s, err := openSealer(object, magic, keys, b)
	if err != nil {
		return err
	}
	plain, err := s.decrypt(frameDocument, 0, b[HeadSize:])
	if err != nil {
		return err
	}
	corrupt := func(err error) error { return fmt.Errorf("%w: %s: %w", ErrDamaged, object, err) }
	if len(plain) < frameHead {
		return corrupt(io.ErrUnexpectedEOF)
	}
	kind, size := kindOf(magic), min(binary.LittleEndian.Uint32(plain[1:]), maxJSON)
	if err := readbudget.Hold(ctx, kind, int64(size)); err != nil {
		return fmt.Errorf("read %s: %w", object, err)
	}
	content, err := s.decode(nil, plain, maxJSON)
	if err != nil {
		return corrupt(err)
	}
	var invalid error
	err = readbudget.Decode(ctx, kind, content, func() {
		if invalid = json.Unmarshal(content, v); invalid == nil {
			invalid = v.check()
		}
	})
	switch {
	case invalid != nil || errors.Is(err, readbudget.ErrTooComplex):
		return corrupt(errors.Join(invalid, err))
	case err != nil:
		return fmt.Errorf("read %s: %w", object, err)
	}
	return nil
}

// checkVersion compares the version in an object's header, which is not authenticated, with the version
// that its content requires.
func checkVersion(object string, head []byte, want byte) error {
	if head[4] != want {
		return fmt.Errorf("%w: %s has format version %d, which does not match its content", ErrDamaged, object, head[4])
	}
	return nil
}

func kindOf(magic [4]byte) readbudget.Kind {
	switch magic {
	case catalogueMagic:
		return readbudget.Catalog
	case manifestMagic:
		return readbudget.Manifest
	}
	return readbudget.Small
}
