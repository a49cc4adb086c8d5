package bucket

import (
	"bytes"
	"context"
	"hash/crc32"
	"io"
)

// Endpoint makes one request per call and never retries. Its errors wrap one of this package's
// sentinel errors; any other error is treated as permanent. Implementations must be safe for
// concurrent use. A key is a path of letters, digits and -._/ with no leading or trailing slash.
type Endpoint interface {
	// Put stores the body if the condition holds. Otherwise it changes nothing and returns
	// ErrExists or ErrChanged.
	Put(ctx context.Context, key string, body Body, c Condition) (ETag, error)
	// Get reads into p at offset and returns the object's Info. n < len(p) without an error means
	// that the object ends there. An error may follow n valid bytes. If same is not empty and
	// differs from the object's ETag, Get returns ErrChanged.
	Get(ctx context.Context, key string, p []byte, offset int64, same ETag) (n int, info Info, err error)
	Head(ctx context.Context, key string) (Info, error)
	// Delete succeeds if there is no such object.
	Delete(ctx context.Context, key string) error
}

// Overwriter is implemented by endpoints that can send a PUT without a condition. Only package
// emulated uses it, for servers that reject conditions.
type Overwriter interface {
	// Overwrite is like Endpoint.Put, but stores the body whether or not the object exists.
	Overwrite(ctx context.Context, key string, body Body) (ETag, error)
}

// ETag identifies a version of an object. No object has the empty ETag.
type ETag string

// Condition is the precondition of a Put: the object must have the ETag Same or, if Same is empty,
// must not exist.
type Condition struct{ Same ETag }

// Info describes an object.
type Info struct {
	Size   int64
	ETag   ETag
	CRC32C uint32 // checksum of the whole object
	Summed bool   // whether CRC32C is set; not every server stores it
}

// Body is the payload of a Put. It is streamed rather than buffered, and is read again when a
// request is retried.
type Body struct {
	Content io.ReaderAt
	Size    int64
	CRC32C  uint32 // checksum of the whole body; the server rejects a mismatch
}

// Bytes returns a Body with the content b.
func Bytes(b []byte) Body {
	return Body{Content: bytes.NewReader(b), Size: int64(len(b)), CRC32C: Sum(b)}
}

// Sum returns the CRC32C checksum that Body and Info use.
func Sum(b []byte) uint32 { return crc32.Checksum(b, castagnoli) }

var castagnoli = crc32.MakeTable(crc32.Castagnoli)
