package dir

import (
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/tiering/bucket"
)

const (
	magic      = "RMOB"
	version    = 1
	headerSize = 40
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// header precedes the content in an object's file.
type header struct {
	size int64
	sum  uint32
	tag  [16]byte
}

func (h header) etag() bucket.ETag { return bucket.ETag(hex.EncodeToString(h.tag[:])) }

func (h header) encode() []byte {
	b := binary.LittleEndian.AppendUint32([]byte(magic), version)
	b = binary.LittleEndian.AppendUint64(b, uint64(h.size))
	b = append(binary.LittleEndian.AppendUint32(b, h.sum), h.tag[:]...)
	return binary.LittleEndian.AppendUint32(b, bucket.Sum(b))
}

var errCorruptHeader = errors.New("corrupt object header")

func decodeHeader(b []byte) (h header, _ error) {
	le := binary.LittleEndian
	if len(b) != headerSize || string(b[:4]) != magic || le.Uint32(b[36:]) != bucket.Sum(b[:36]) {
		return h, errCorruptHeader
	} else if v := le.Uint32(b[4:]); v != version {
		return h, fmt.Errorf("the object has format %d, but this release reads format %d; upgrade the server", v, version)
	}
	return header{size: int64(le.Uint64(b[8:])), sum: le.Uint32(b[16:]), tag: [16]byte(b[20:36])}, nil
}

// describe reads the header of an object's file. A corrupt file is served as it is, because Remora's objects
// have checksums of their own, and a repair needs both the intact parts and an ETag to replace.
func describe(f disk.File) (bucket.Info, error) {
	stat, err := f.Stat()
	if err != nil {
		return bucket.Info{}, err
	}
	b := make([]byte, headerSize)
	n, err := f.ReadAt(b, 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return bucket.Info{}, err
	}
	size := max(stat.Size()-headerSize, 0)
	h, err := decodeHeader(b[:n])
	if errors.Is(err, errCorruptHeader) {
		return bucket.Info{Size: size, ETag: bucket.ETag(fmt.Sprintf("corrupt-%08x", bucket.Sum(b)))}, nil
	}
	return bucket.Info{Size: size, ETag: h.etag(), CRC32C: h.sum, Summed: true}, err
}
