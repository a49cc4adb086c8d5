// Package s3 makes single requests to an S3 bucket, with minio-go. What they mean together is package bucket's.
//
// An object is written by one PUT with its CRC32C in a header, and never in parts: of an upload in parts, minio-go loses the condition.
package s3

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path"
	"strconv"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/remora-storage/remora/tiering/bucket"
)

// Endpoint implements bucket.Endpoint.
type Endpoint struct {
	cfg      Config
	location location
	client   minio.Core
	creds    *credentials.Credentials
}

// New returns the bucket that the Config names. Nothing is sent; bucket.Check finds out whether it can be used.
func New(cfg Config) (*Endpoint, error) {
	cfg = cfg.withDefaults()
	p, err := parse(cfg.URL)
	if err != nil {
		return nil, err
	}
	transport, err := newTransport(cfg, p)
	if err != nil {
		return nil, err
	}
	e := &Endpoint{cfg: cfg, location: p, creds: credentials.New(cfg.provider())}
	client, err := minio.NewCore(p.host, &minio.Options{
		Creds: e.creds, Secure: p.secure, Transport: proxyFilter{transport}, Region: p.region, BucketLookup: p.lookup,
		MaxRetries:      1,    // package bucket tries again, and knows what it may
		TrailingHeaders: true, // allows a checksum in the header, too
	})
	if err != nil {
		return nil, p.bad(err.Error())
	}
	client.SetAppInfo("remora", "1")
	e.client = *client
	return e, nil
}

// String is the bucket's URL, as messages name it.
func (e *Endpoint) String() string { return e.location.String() }

// Put implements bucket.Endpoint.
func (e *Endpoint) Put(ctx context.Context, key string, body bucket.Body, c bucket.Condition) (bucket.ETag, error) {
	opts := minio.PutObjectOptions{
		UserMetadata:         map[string]string{checksumHeader: encodeSum(body.CRC32C)},
		DisableContentSha256: true, // the checksum is signed
	}
	if c.Same == "" {
		opts.SetMatchETagExcept("*")
	} else {
		opts.SetMatchETag(string(c.Same))
	}
	content := io.NewSectionReader(body.Content, 0, body.Size)
	info, err := e.client.PutObject(ctx, e.location.bucket, e.object(key), content, body.Size, "", "", opts)
	if err != nil {
		return "", e.explain(ctx, err, c)
	}
	if info.ETag == "" { // S3 returns one for every object that it has stored
		return "", e.unreachable(&proxyError{"200 OK without an ETag"})
	}
	return bucket.ETag(info.ETag), nil
}

// Get implements bucket.Endpoint.
func (e *Endpoint) Get(ctx context.Context, key string, p []byte, offset int64, same bucket.ETag) (int, bucket.Info, error) {
	opts := minio.GetObjectOptions{Checksum: true}
	if offset < 0 || len(p) == 0 {
		return 0, bucket.Info{}, fmt.Errorf("invalid range: %d bytes at offset %d", len(p), offset)
	}
	if err := opts.SetRange(offset, offset+int64(len(p))-1); err != nil {
		return 0, bucket.Info{}, err
	}
	if same != "" {
		if err := opts.SetMatchETag(string(same)); err != nil {
			return 0, bucket.Info{}, err
		}
	}
	body, object, header, err := e.client.GetObject(ctx, e.location.bucket, e.object(key), opts)
	if response, ok := errors.AsType[minio.ErrorResponse](err); ok && response.StatusCode == http.StatusRequestedRangeNotSatisfiable {
		info, err := e.Head(ctx, key) // the object ends before the offset
		if err == nil && info.Size > offset {
			err = fmt.Errorf("%w: the object was replaced during the read", bucket.ErrUnavailable)
		}
		return 0, info, err
	}
	if err != nil {
		return 0, bucket.Info{}, e.explain(ctx, err, bucket.Condition{Same: same})
	}
	defer func() { _ = body.Close() }()
	info := describe(object)
	if whole, ok := sizeOf(header.Get("Content-Range")); ok {
		info.Size = whole
	} else if offset > 0 { // a server that sends all of it, whatever it is asked for
		if _, err := io.CopyN(io.Discard, body, offset); err != nil {
			return 0, bucket.Info{}, e.explain(ctx, err, bucket.Condition{})
		}
	}
	n, err := io.ReadFull(body, p[:min(int64(len(p)), max(info.Size-offset, 0))])
	if err != nil {
		return n, info, e.explain(ctx, err, bucket.Condition{})
	}
	return n, info, nil
}

// Head implements bucket.Endpoint.
func (e *Endpoint) Head(ctx context.Context, key string) (bucket.Info, error) {
	object, err := e.client.StatObject(ctx, e.location.bucket, e.object(key), minio.StatObjectOptions{Checksum: true})
	if err != nil {
		return bucket.Info{}, e.confirmHead(ctx, key, e.explain(ctx, err, bucket.Condition{}))
	}
	return describe(object), nil
}

// Delete implements bucket.Endpoint.
func (e *Endpoint) Delete(ctx context.Context, key string) error {
	err := e.client.RemoveObject(ctx, e.location.bucket, e.object(key), minio.RemoveObjectOptions{})
	if err = e.explain(ctx, err, bucket.Condition{}); errors.Is(err, bucket.ErrNotFound) {
		return nil // some servers say so
	}
	return err
}

// List implements bucket.Lister. Its token is the last key so far.
func (e *Endpoint) List(ctx context.Context, folder, token string) ([]bucket.Object, string, error) {
	opts := minio.ListObjectsOptions{Prefix: e.object(folder) + "/", Recursive: true, StartAfter: token}
	var objects []bucket.Object
	for o := range e.client.ListObjectsIter(ctx, e.location.bucket, opts) {
		if o.Err != nil {
			err := e.explain(ctx, o.Err, bucket.Condition{})
			if len(objects) > 0 && bucket.Temporary(err) {
				return objects, token, nil // the next call goes on from here
			}
			return nil, "", err
		}
		key := folder + "/" + strings.TrimPrefix(o.Key, opts.Prefix)
		if objects, token = append(objects, bucket.Object{Key: key, Size: o.Size}), o.Key; len(objects) == 1000 {
			return objects, token, nil
		}
	}
	return objects, "", ctx.Err()
}

func (e *Endpoint) object(key string) string { return path.Join(e.location.prefix, key) }

const checksumHeader = "X-Amz-Checksum-Crc32c"

func encodeSum(sum uint32) string {
	return base64.StdEncoding.EncodeToString(binary.BigEndian.AppendUint32(nil, sum))
}

func describe(o minio.ObjectInfo) bucket.Info {
	info := bucket.Info{Size: o.Size, ETag: bucket.ETag(o.ETag)}
	// Of an object that was written in parts, it can be a sum of sums: "4vGHrw==-2".
	if sum, err := base64.StdEncoding.DecodeString(o.ChecksumCRC32C); err == nil && len(sum) == 4 {
		info.CRC32C, info.Summed = binary.BigEndian.Uint32(sum), true
	}
	return info
}

// sizeOf is the size of the whole object in a Content-Range: "bytes 0-9/1234".
func sizeOf(contentRange string) (int64, bool) {
	_, whole, ok := strings.Cut(contentRange, "/")
	size, err := strconv.ParseInt(whole, 10, 64)
	return size, ok && err == nil
}
