package pack

import (
	"crypto/cipher"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/klauspost/compress/zstd"

	"github.com/remora-storage/remora/cachefs/seal"
)

// FormatVersion is the version of the format that FORMAT.md describes.
const FormatVersion = 1

// HeadSize is the size in bytes of the header that precedes an object's frames.
const HeadSize = 48

const (
	tagSize   = 16
	frameHead = 5 // plaintext header of a frame: encoding and decoded length
)

// Magic numbers of the objects.
var (
	packMagic      = [4]byte{'R', 'M', 'P', 'K'}
	manifestMagic  = [4]byte{'R', 'M', 'M', 'F'}
	catalogueMagic = [4]byte{'R', 'M', 'C', 'A'}
	originMagic    = [4]byte{'R', 'M', 'O', 'R'}
	pointerMagic   = [4]byte{'R', 'M', 'P', 'T'}
	segmentMagic   = [4]byte{'R', 'M', 'L', 'G'}
)

// The frame types. These values are part of the stored format.
const (
	frameBlocks   = 'b'
	framePage     = 'p'
	frameIndex    = 'i'
	frameDocument = 'd'
	frameSummary  = 's'
	frameRecords  = 'r'
)

// The encodings of a frame's content. These values are part of the stored format.
const (
	rawFrame  = 0
	zstdFrame = 1
)

// sealer encrypts and decrypts the frames of one object.
type sealer struct {
	aead   cipher.AEAD
	object string
	plain  []byte
}

// The zstd codecs are pooled because allocating their tables costs more than processing a frame.
// Their options are valid, so the constructors cannot fail.
var (
	encoders = sync.Pool{New: func() any {
		// Frames are small, and an upload should use only one CPU.
		e, _ := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1),
			zstd.WithEncoderCRC(false), zstd.WithWindowSize(128<<10), zstd.WithLowerEncoderMem(true))
		return e
	}}
	decoders = sync.Pool{New: func() any {
		d, _ := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecodeAllCapLimit(true))
		return d
	}}
)

// overrun is the spare capacity after the output that lets the zstd decoder copy whole words.
const overrun = 64

// wellKnown returns the all-zero key that is used for the objects of unencrypted volumes.
func wellKnown() (*seal.Keys, error) { return seal.New(make([]byte, seal.KeySize), "") }

// newSealer generates a salt for a new object and returns the object's header and sealer. The
// object argument is the key of the object in the bucket.
func newSealer(object string, magic [4]byte, keys *seal.Keys, random io.Reader) (head []byte, s *sealer, err error) {
	head = make([]byte, HeadSize)
	copy(head, magic[:])
	head[4] = FormatVersion
	if keys != nil {
		id, err := hex.DecodeString(keys.ID())
		if err != nil {
			return nil, nil, err
		}
		copy(head[8:16], id)
	}
	if _, err := io.ReadFull(random, head[16:]); err != nil {
		return nil, nil, fmt.Errorf("generate a salt for %s: %w", object, err)
	}
	s, err = sealerOf(object, keys, head)
	return head, s, err
}

func sealerOf(object string, keys *seal.Keys, head []byte) (*sealer, error) {
	var err error
	if keys == nil {
		if keys, err = wellKnown(); err != nil {
			return nil, err
		}
	}
	aead, err := keys.File(head[16:HeadSize])
	if err != nil {
		return nil, err
	}
	return &sealer{aead: aead, object: object}, nil
}

// openSealer validates the header of an existing object and returns its sealer.
func openSealer(object string, magic [4]byte, keys *seal.Keys, head []byte) (*sealer, error) {
	id, err := checkHead(object, magic, head)
	if err != nil {
		return nil, err
	}
	if id != keys.ID() {
		return nil, fmt.Errorf("%w: %s needs %s, but was read with %s",
			ErrWrongKey, object, keyName(id), keyName(keys.ID()))
	}
	return sealerOf(object, keys, head)
}

// checkHead validates an object header and returns the ID of the encryption key, or "" if the
// volume is unencrypted.
func checkHead(object string, magic [4]byte, head []byte) (key string, err error) {
	if len(head) < HeadSize || [4]byte(head) != magic {
		return "", fmt.Errorf("%w: %s has an invalid header %x", ErrDamaged, object, head[:min(len(head), 8)])
	}
	newest := byte(FormatVersion)
	switch magic {
	case catalogueMagic:
		newest = PagedCatalogVersion
	case manifestMagic:
		newest = PagedFormatVersion
	}
	if v := head[4]; v > newest {
		return "", fmt.Errorf("%w: %s has format version %d, but the highest supported version is %d",
			ErrNewer, object, v, newest)
	}
	if head[4] == 0 || [3]byte(head[5:8]) != [3]byte{} {
		return "", fmt.Errorf("%w: %s has an invalid header %x", ErrDamaged, object, head[:8])
	}
	if [8]byte(head[8:16]) == [8]byte{} {
		return "", nil
	}
	return hex.EncodeToString(head[8:16]), nil
}

func keyName(id string) string {
	if id == "" {
		return "no key"
	}
	return "key " + id
}

// data returns the additional authenticated data of a frame: its type and the object key.
func (s *sealer) data(kind byte) []byte { return append([]byte{kind}, s.object...) }

func frameNonce(n uint32) (b [12]byte) {
	binary.LittleEndian.PutUint32(b[:], n)
	return b
}

// seal compresses content if that saves space, encrypts it as frame n and appends it to dst. It
// must not be called twice with the same n, because n is the nonce.
func (s *sealer) seal(dst []byte, kind byte, n uint32, content []byte) []byte {
	head := binary.LittleEndian.AppendUint32([]byte{zstdFrame}, uint32(len(content)))
	// Small frames are not worth the memory of the encoder's tables.
	small := kind == frameSummary || kind == frameDocument && len(content) < 2<<10
	if !small {
		e := encoders.Get().(*zstd.Encoder)
		s.plain = e.EncodeAll(content, append(s.plain[:0], head...))
		encoders.Put(e)
	}
	if small || len(s.plain) >= frameHead+len(content) {
		head[0] = rawFrame
		s.plain = append(append(s.plain[:0], head...), content...)
	}
	nonce := frameNonce(n)
	return s.aead.Seal(slices.Grow(dst, len(s.plain)+tagSize), nonce[:], s.plain, s.data(kind))
}

// open decrypts and decompresses frame n, and appends the content to dst. It fails if the content
// exceeds limit bytes. It overwrites frame.
func (s *sealer) open(dst []byte, kind byte, n uint32, frame []byte, limit int) ([]byte, error) {
	plain, err := s.decrypt(kind, n, frame)
	if err != nil {
		return nil, err
	}
	if dst, err = s.decode(dst, plain, limit); err != nil {
		return nil, fmt.Errorf("%w: frame %d of %s: %w", ErrDamaged, n, s.object, err)
	}
	return dst, nil
}

// decrypt returns the header and the encoded content of frame n. It overwrites frame.
func (s *sealer) decrypt(kind byte, n uint32, frame []byte) ([]byte, error) {
	nonce := frameNonce(n)
	plain, err := s.aead.Open(frame[:0], nonce[:], frame, s.data(kind))
	if err != nil {
		return nil, fmt.Errorf("%w: cannot decrypt frame %d of %s", ErrDamaged, n, s.object)
	}
	return plain, nil
}

// openRaw is a faster open for an uncompressed frame of blocks, which it decrypts directly into the
// spare capacity of dst. The frame's header temporarily replaces the last bytes of dst. If openRaw
// returns false, dst and frame are unchanged, and open determines the cause.
func (s *sealer) openRaw(dst []byte, n uint32, frame []byte) ([]byte, bool) {
	at, nonce := len(dst)-frameHead, frameNonce(n)
	overlap := [frameHead]byte(dst[at:])
	defer copy(dst[at:], overlap[:])
	b, err := s.aead.Open(dst[:at], nonce[:], frame, s.data(frameBlocks))
	return b, err == nil && b[at] == rawFrame && int(binary.LittleEndian.Uint32(b[at+1:])) == len(b)-len(dst)
}

func (s *sealer) decode(dst, plain []byte, limit int) ([]byte, error) {
	if len(plain) < frameHead {
		return nil, io.ErrUnexpectedEOF
	}
	size := int(binary.LittleEndian.Uint32(plain[1:]))
	if size > limit {
		return nil, fmt.Errorf("frame content of %d bytes exceeds the limit of %d bytes", size, limit)
	}
	switch plain[0] {
	case rawFrame:
		if len(plain)-frameHead != size {
			return nil, io.ErrUnexpectedEOF
		}
		return append(dst, plain[frameHead:]...), nil
	case zstdFrame:
		d := decoders.Get().(*zstd.Decoder)
		defer decoders.Put(d)
		dst = slices.Grow(dst, size+overrun)
		b, err := d.DecodeAll(plain[frameHead:], dst[len(dst):len(dst):len(dst)+size+overrun])
		if err == nil && len(b) != size {
			err = io.ErrUnexpectedEOF
		}
		return append(dst, b...), err // b usually aliases the end of dst, so nothing moves
	}
	return nil, errors.New("unknown frame encoding")
}
