package transport

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
)

// headerBytes is the size of a frame header; see FORMAT.md for the layout.
const headerBytes = 48

const frameMagic = 0x46544D52 // "RMTF"

// Frame kinds from firstOwnKind up are reserved for the transport. Kind numbers are never reused.
const (
	firstOwnKind uint8 = 240

	kindCallBack uint8 = 248 // asks a caller to dial back; the body is the protocol name
	kindFailed   uint8 = 249 // ends a failed bulk response: code u32, text
	kindEnd      uint8 = 250 // ends a bulk response: length u64, CRC u32, reserved u32
	kindData     uint8 = 251 // part of a bulk response; an empty one is a keepalive
	kindBye      uint8 = 252 // announces a close; the body is the reason as text
	kindPong     uint8 = 253
	kindPing     uint8 = 254
	kindHello    uint8 = 255 // first frame from the accepting side, which has verified its peer
)

const maxText = 1024 // maximum body size of kindBye and kindFailed

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// garbage is the error for received bytes that are not a valid frame. The connection must be
// closed.
type garbage struct {
	reason string // metric label, from a small fixed set
	text   string
}

func (g *garbage) Error() string { return g.text }

var (
	errMagic     = &garbage{"magic", "bad frame magic: the peer is not Remora or runs another version"}
	errHeaderCRC = &garbage{"header_checksum", "frame header checksum mismatch"}
	errReserved  = &garbage{"reserved", "reserved frame bytes are not zero: the peer runs a newer version"}
	errBodyCRC   = &garbage{"body_checksum", "frame body checksum mismatch"}
	errTruncated = &garbage{"truncated", "connection closed in the middle of a frame"}
	errKind      = &garbage{"kind", "unexpected frame kind"}
)

// appendHeader appends the header of a frame whose body has the given length and checksum.
func appendHeader(dst []byte, h Header, bodyBytes int, bodyCRC uint32) []byte {
	le := binary.LittleEndian
	at := len(dst)
	dst = le.AppendUint32(dst, frameMagic)
	dst = le.AppendUint32(dst, 0)
	dst = append(dst, h.Kind, 0, 0, 0)
	dst = le.AppendUint32(dst, uint32(bodyBytes))
	dst = le.AppendUint64(dst, h.Group)
	dst = le.AppendUint64(dst, h.From)
	dst = le.AppendUint64(dst, h.To)
	dst = le.AppendUint32(dst, bodyCRC)
	dst = le.AppendUint32(dst, 0)
	le.PutUint32(dst[at+4:], crc32.Checksum(dst[at+8:], castagnoli))
	return dst
}

// appendFrame appends a frame whose body is the concatenation of parts.
func appendFrame(dst []byte, h Header, parts ...[]byte) []byte {
	size, crc := 0, uint32(0)
	for _, p := range parts {
		size += len(p)
		crc = crc32.Update(crc, castagnoli, p)
	}
	dst = appendHeader(dst, h, size, crc)
	for _, p := range parts {
		dst = append(dst, p...)
	}
	return dst
}

// decodeHeader decodes and verifies a frame header. It rejects a body length above maxBody.
func decodeHeader(b []byte, maxBody int) (h Header, bodyBytes int, bodyCRC uint32, err error) {
	le := binary.LittleEndian
	if le.Uint32(b) != frameMagic {
		return Header{}, 0, 0, errMagic
	}
	if le.Uint32(b[4:]) != crc32.Checksum(b[8:headerBytes], castagnoli) {
		return Header{}, 0, 0, errHeaderCRC
	}
	if b[9]|b[10]|b[11] != 0 || le.Uint32(b[44:]) != 0 {
		return Header{}, 0, 0, errReserved
	}
	if b[8] == 0 {
		return Header{}, 0, 0, errKind
	}
	if n := le.Uint32(b[12:]); uint64(n) > uint64(maxBody) {
		return Header{}, 0, 0, &garbage{"too_long", fmt.Sprintf("frame too large: %d bytes; allowed: %d", n, maxBody)}
	}
	h = Header{Kind: b[8], Group: le.Uint64(b[16:]), From: le.Uint64(b[24:]), To: le.Uint64(b[32:])}
	return h, int(le.Uint32(b[12:])), le.Uint32(b[40:]), nil
}

// frameReader reads frames in two steps, so that the caller can inspect the header before it reads
// the body.
type frameReader struct {
	r       io.Reader
	maxBody int
	header  [headerBytes]byte
	left    int // body length of the current frame
	crc     uint32
}

// next reads the next frame header. It returns io.EOF only if the stream ends between two frames.
func (r *frameReader) next() (Header, error) {
	n, err := io.ReadFull(r.r, r.header[:])
	if errors.Is(err, io.EOF) && n == 0 {
		return Header{}, io.EOF
	}
	if err != nil {
		return Header{}, truncated(err)
	}
	var h Header
	h, r.left, r.crc, err = decodeHeader(r.header[:], r.maxBody)
	return h, err
}

// body reads and verifies the frame's body. It uses buf if buf is large enough, and allocates
// otherwise.
func (r *frameReader) body(buf []byte) ([]byte, error) {
	if r.left == 0 && r.crc == 0 {
		return buf[:0], nil
	}
	if cap(buf) < r.left {
		buf = alignedBuffer(r.left)
	}
	buf = buf[:r.left]
	if _, err := io.ReadFull(r.r, buf); err != nil {
		return nil, truncated(err)
	}
	if crc32.Checksum(buf, castagnoli) != r.crc {
		return nil, errBodyCRC
	}
	return buf, nil
}

// page is the minimum alignment of large allocations in Go.
const page = 4 << 10

// alignedBuffer allocates n bytes. A large buffer ends on a page boundary, so that whole blocks at
// the end of a frame are aligned for direct I/O.
func alignedBuffer(n int) []byte {
	if n < chunkBytes {
		return make([]byte, n)
	}
	whole := (n + page - 1) / page * page
	return make([]byte, whole)[whole-n:]
}

// text reads a body that holds a human-readable message, and sanitizes it because the peer is not
// trusted to do so.
func (r *frameReader) text() (string, error) {
	if r.left > maxText {
		return "", &garbage{"too_long", fmt.Sprintf("text message too large: %d bytes; allowed: %d", r.left, maxText)}
	}
	b, err := r.body(nil)
	return printable(b), err
}

// truncated converts an EOF in the middle of a frame to errTruncated.
func truncated(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return errTruncated
	}
	return err
}

// printable replaces control characters with spaces, so that the text is safe to log.
func printable(b []byte) string {
	runes := []rune(string(b))
	for i, r := range runes {
		if r < ' ' || r == 0x7f {
			runes[i] = ' '
		}
	}
	return string(runes)
}

// clip truncates text to fit into a kindBye or kindFailed frame.
func clip(text string) string { return text[:min(len(text), maxText-8)] }
