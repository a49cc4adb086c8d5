// Package s3 implements bucket.Endpoint for S3 with minio-go. It makes single requests; retries are
// handled by package bucket.
//
// Each object is written with one PUT that carries its CRC32C in a header. Multipart uploads are
// never used, because minio-go drops the write condition for them.
package s3

import (
	"cmp"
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
	"sync/atomic"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/remora-storage/remora/tiering/bucket"
)

// Endpoint implements bucket.Endpoint.
type Endpoint struct {
	cfg       Config
	location  location
	client    minio.Core
	creds     *credentials.Credentials
	transport http.RoundTripper // of client
	unquoted  atomic.Bool       // the server needs If-Match without quotes; see etag.go
}

// New returns an endpoint for the configured bucket. It sends no request; use Bucket.Check to
// verify that the bucket is usable.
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
	if cfg.Identity = cmp.Or(cfg.Identity, p.identity); cfg.Identity == "" {
		return newEndpoint(cfg, p, transport, nil)
	}
	issuer, err := newIdentityTransport(cfg, p)
	if err != nil {
		return nil, err
	}
	return newEndpoint(cfg, p, transport, issuer)
}

// newEndpoint sends bucket requests through transport, and requests for credentials through issuer.
func newEndpoint(cfg Config, p location, transport, issuer http.RoundTripper) (*Endpoint, error) {
	if err := cfg.Identity.validate(p); err != nil {
		return nil, err
	}
	provider := cfg.provider()
	if cfg.Identity != "" {
		cloud := newCloudCredentials(cfg.Identity, p, issuer)
		provider, cfg.CredentialsFix = cloud, "if this persists, check the credentials from "+cloud.source
	}
	e := &Endpoint{cfg: cfg, location: p, creds: credentials.New(provider)}
	if p.google {
		transport = googleTransport{e, transport}
	} else {
		transport = unquoter{e, transport}
	}
	e.transport = proxyFilter{transport}
	client, err := minio.NewCore(p.host, &minio.Options{
		Creds: e.creds, Secure: p.secure, Transport: e.transport, Region: p.region, BucketLookup: p.lookup,
		MaxRetries:      1,    // package bucket decides what is safe to retry
		TrailingHeaders: true, // also required for a checksum in a regular header
	})
	if err != nil {
		return nil, p.bad(err.Error())
	}
	// By default, minio-go rewrites Amazon's hosts to dual-stack, which VPC endpoints do not serve.
	client.SetS3EnableDualstack(strings.Contains(p.host, ".dualstack."))
	// It also sends the requests for a region that it does not know to us-east-1. The endpoint for
	// acceleration is the only host that it takes as given, unless the bucket's name has a dot.
	if p.host == amazonHost(p.region) && !strings.Contains(p.bucket, ".") {
		client.SetS3TransferAccelerate(p.host)
	}
	client.SetAppInfo("remora", "1")
	e.client = *client
	return e, nil
}

// String returns the bucket's URL for use in messages.
func (e *Endpoint) String() string { return e.location.String() }

// Put implements bucket.Endpoint.
func (e *Endpoint) Put(ctx context.Context, key string, body bucket.Body, c bucket.Condition) (bucket.ETag, error) {
	unquoted := e.unquoted.Load()
	tag, err := e.put(ctx, key, body, c, unquoted)
	if errors.Is(err, bucket.ErrChanged) {
		return e.recheckConflict(ctx, key, body, c, unquoted)
	}
	return tag, err
}

// anyVersion makes put send no condition. No server can return it as an ETag.
const anyVersion = "\x00"

// Overwrite implements bucket.Overwriter.
func (e *Endpoint) Overwrite(ctx context.Context, key string, body bucket.Body) (bucket.ETag, error) {
	return e.put(ctx, key, body, bucket.Condition{Same: anyVersion}, false)
}

// put makes a single PUT request.
func (e *Endpoint) put(ctx context.Context, key string, body bucket.Body, c bucket.Condition, unquoted bool,
) (bucket.ETag, error) {
	if unquoted && c.Same != "" {
		ctx = context.WithValue(ctx, unquoteKey{}, true)
	}
	opts := minio.PutObjectOptions{
		UserMetadata:         map[string]string{checksumHeader: encodeSum(body.CRC32C)},
		DisableContentSha256: true, // the signature already covers the CRC32C header
	}
	if c.Same == "" {
		opts.SetMatchETagExcept("*")
	} else if c.Same != anyVersion {
		opts.SetMatchETag(string(c.Same))
	}
	content := io.NewSectionReader(body.Content, 0, body.Size)
	info, err := e.client.PutObject(ctx, e.location.bucket, e.object(key), content, body.Size, "", "", opts)
	if err != nil {
		return "", e.explain(ctx, err, c)
	}
	if info.ETag == "" { // S3 returns an ETag for every stored object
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
	body, object, header, err := e.client.GetObject(ctx, e.location.bucket, e.object(key), opts)
	if response, ok := errors.AsType[minio.ErrorResponse](err); ok && response.StatusCode == http.StatusRequestedRangeNotSatisfiable {
		info, err := e.Head(ctx, key) // the object ends before the offset
		if err == nil && same != "" && info.ETag != same {
			return 0, bucket.Info{}, bucket.ErrChanged
		} else if err == nil && info.Size > offset {
			err = fmt.Errorf("%w: the object was replaced during the read", bucket.ErrUnavailable)
		}
		return 0, info, err
	}
	if err != nil {
		return 0, bucket.Info{}, e.explain(ctx, err, bucket.Condition{Same: same})
	}
	defer func() { _ = body.Close() }()
	info := describe(object)
	if same != "" && info.ETag != same { // compared here, because servers disagree on the form of If-Match
		return 0, bucket.Info{}, bucket.ErrChanged
	}
	if whole, ok := sizeOf(header.Get("Content-Range")); ok {
		info.Size = whole
	} else if offset > 0 { // the server ignored the Range header and sent the whole object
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
		return nil // some servers return 404 for a missing object
	}
	return err
}

// List implements bucket.Lister. The token is the last key returned.
func (e *Endpoint) List(ctx context.Context, folder, token string) ([]bucket.Object, string, error) {
	opts := minio.ListObjectsOptions{Prefix: e.object(folder) + "/", Recursive: true, StartAfter: token}
	var objects []bucket.Object
	for o := range e.client.ListObjectsIter(ctx, e.location.bucket, opts) {
		if o.Err != nil {
			err := e.explain(ctx, o.Err, bucket.Condition{})
			if len(objects) > 0 && bucket.Temporary(err) {
				return objects, token, nil // the next call continues from here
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
	// A multipart object may have a composite checksum such as "4vGHrw==-2", which is ignored.
	if sum, err := base64.StdEncoding.DecodeString(o.ChecksumCRC32C); err == nil && len(sum) == 4 {
		info.CRC32C, info.Summed = binary.BigEndian.Uint32(sum), true
	}
	return info
}

// sizeOf parses the total object size from a Content-Range header such as "bytes 0-9/1234".
func sizeOf(contentRange string) (int64, bool) {
	_, whole, ok := strings.Cut(contentRange, "/")
	size, err := strconv.ParseInt(whole, 10, 64)
	return size, ok && err == nil
}
