// Package azure implements bucket.Endpoint for Azure Blob Storage. Each object is a block blob that is
// written with one request. Azure does not store a CRC32C, so the blob's metadata holds it.
package azure

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net/http"
	"path"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore/streaming"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/blob"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/bloberror"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/blockblob"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/container"

	"github.com/remora-storage/remora/tiering/bucket"
)

// sumName is the metadata entry with an object's CRC32C, in hexadecimal.
const sumName = "crc32c"

// Endpoint implements bucket.Endpoint and bucket.Lister.
type Endpoint struct {
	cfg      Config
	location location
	client   *container.Client
}

// New returns an endpoint for the configured container. It sends no request.
func New(cfg Config) (*Endpoint, error) {
	p, err := parse(cfg.URL)
	if err != nil {
		return nil, err
	}
	cfg.Identity = cfg.Identity || p.identity
	cfg.CredentialsFix = cmp.Or(cfg.CredentialsFix, "set "+KeyVariable+" to a key of the storage account")
	client, err := connect(cfg, p)
	return &Endpoint{cfg, p, client}, err
}

// String returns the container's URL for use in messages.
func (e *Endpoint) String() string { return e.location.String() }

func (e *Endpoint) blob(key string) *blockblob.Client {
	return e.client.NewBlockBlobClient(path.Join(e.location.prefix, key))
}

// Put implements bucket.Endpoint.
func (e *Endpoint) Put(ctx context.Context, key string, body bucket.Body, c bucket.Condition) (bucket.ETag, error) {
	condition := &blob.ModifiedAccessConditions{IfNoneMatch: new(azcore.ETagAny)}
	if c.Same != "" {
		condition = &blob.ModifiedAccessConditions{IfMatch: new(azcore.ETag(`"` + c.Same + `"`))}
	}
	tag, err := e.put(ctx, key, body, condition)
	if c.Same == "" && errors.Is(err, bucket.ErrChanged) {
		err = bucket.ErrExists
	}
	return tag, err
}

// Overwrite implements bucket.Overwriter.
func (e *Endpoint) Overwrite(ctx context.Context, key string, body bucket.Body) (bucket.ETag, error) {
	return e.put(ctx, key, body, nil)
}

func (e *Endpoint) put(ctx context.Context, key string, body bucket.Body, c *blob.ModifiedAccessConditions) (bucket.ETag, error) {
	if body.Size == 0 && body.CRC32C != 0 {
		return "", errChecksum
	}
	content := &checked{body: body}
	response, err := e.blob(key).Upload(ctx, streaming.NopCloser(io.NewSectionReader(content, 0, body.Size)), &blockblob.UploadOptions{
		Metadata:         map[string]*string{sumName: new(fmt.Sprintf("%08x", body.CRC32C))},
		AccessConditions: &blob.AccessConditions{ModifiedAccessConditions: c}})
	if content.mismatch.Load() {
		return "", errChecksum
	} else if err != nil {
		return "", e.explain(ctx, err)
	}
	info, err := describe(response.ETag, &body.Size, nil)
	return info.ETag, err
}

var errChecksum = fmt.Errorf("%w: the body does not match its checksum", bucket.ErrDamaged)

// checked withholds the end of a body that does not match its checksum, so that Azure discards the
// request. It must be read in order.
type checked struct {
	body     bucket.Body
	mu       sync.Mutex // net/http may still read for an aborted attempt
	sum      uint32
	mismatch atomic.Bool
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func (c *checked) ReadAt(p []byte, offset int64) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if offset == 0 {
		c.sum = 0
	}
	n, err := c.body.Content.ReadAt(p, offset)
	if c.sum = crc32.Update(c.sum, castagnoli, p[:n]); offset+int64(n) == c.body.Size && c.sum != c.body.CRC32C {
		c.mismatch.Store(true)
		return 0, errChecksum
	}
	return n, err
}

// Get implements bucket.Endpoint.
func (e *Endpoint) Get(ctx context.Context, key string, p []byte, offset int64, same bucket.ETag) (int, bucket.Info, error) {
	if offset < 0 || len(p) == 0 {
		return 0, bucket.Info{}, fmt.Errorf("invalid range: %d bytes at offset %d", len(p), offset)
	}
	r, err := e.blob(key).DownloadStream(ctx, &blob.DownloadStreamOptions{Range: blob.HTTPRange{Offset: offset, Count: int64(len(p))}})
	if response, ok := errors.AsType[*azcore.ResponseError](err); ok && response.StatusCode == http.StatusRequestedRangeNotSatisfiable {
		return e.getPastEnd(ctx, key, offset, same)
	} else if err != nil {
		return 0, bucket.Info{}, e.explain(ctx, err)
	}
	defer func() { _ = r.Body.Close() }()
	size := r.ContentLength
	if r.ContentRange != nil {
		_, whole, _ := strings.Cut(*r.ContentRange, "/")
		if n, err := strconv.ParseInt(whole, 10, 64); err == nil {
			size = &n
		}
	} else if offset > 0 && size != nil && *size > offset {
		return 0, bucket.Info{}, fmt.Errorf("%w: the server ignored the range; check any proxy in front of it", bucket.ErrUnavailable)
	}
	info, err := describe(r.ETag, size, r.Metadata)
	if err != nil {
		return 0, bucket.Info{}, err
	} else if same != "" && info.ETag != same {
		return 0, bucket.Info{}, bucket.ErrChanged
	}
	n, err := io.ReadFull(r.Body, p[:min(int64(len(p)), max(info.Size-offset, 0))])
	return n, info, e.explain(ctx, err)
}

// getPastEnd completes a Get whose offset is not inside the object.
func (e *Endpoint) getPastEnd(ctx context.Context, key string, offset int64, same bucket.ETag) (int, bucket.Info, error) {
	info, err := e.Head(ctx, key)
	if err == nil && same != "" && info.ETag != same {
		return 0, bucket.Info{}, bucket.ErrChanged
	} else if err == nil && info.Size > offset {
		err = fmt.Errorf("%w: the object was replaced during the read", bucket.ErrUnavailable)
	}
	return 0, info, err
}

// Head implements bucket.Endpoint.
func (e *Endpoint) Head(ctx context.Context, key string) (bucket.Info, error) {
	r, err := e.blob(key).GetProperties(ctx, nil)
	if err != nil {
		return bucket.Info{}, e.explain(ctx, err)
	}
	return describe(r.ETag, r.ContentLength, r.Metadata)
}

// Delete implements bucket.Endpoint.
func (e *Endpoint) Delete(ctx context.Context, key string) error {
	// An undelete revives the snapshots of a blob, which would make a plain deletion fail.
	_, err := e.blob(key).Delete(ctx, nil)
	if bloberror.HasCode(err, bloberror.SnapshotsPresent) {
		_, err = e.blob(key).Delete(ctx, &blob.DeleteOptions{DeleteSnapshots: new(blob.DeleteSnapshotsOptionTypeInclude)})
	}
	if err = e.explain(ctx, err); errors.Is(err, bucket.ErrNotFound) {
		return nil
	}
	return err
}

// List implements bucket.Lister.
func (e *Endpoint) List(ctx context.Context, folder, token string) (objects []bucket.Object, next string, _ error) {
	prefix := path.Join(e.location.prefix, folder) + "/"
	options := &container.ListBlobsFlatOptions{Prefix: &prefix, MaxResults: new(int32(1000)),
		Include: container.ListBlobsInclude{Metadata: true}}
	if token != "" {
		options.Marker = &token
	}
	page, err := e.client.NewListBlobsFlatPager(options).NextPage(ctx)
	if err != nil {
		return nil, "", e.explain(ctx, err)
	} else if page.Segment == nil {
		return nil, "", errNotAzure
	}
	for _, item := range page.Segment.BlobItems {
		if item.Name == nil || item.Properties == nil || item.Properties.ContentLength == nil {
			return nil, "", errNotAzure
		} else if entry(item.Metadata, "hdi_isfolder") == "" { // accounts with a hierarchical namespace list directories
			objects = append(objects, bucket.Object{Key: folder + "/" + strings.TrimPrefix(*item.Name, prefix), Size: *item.Properties.ContentLength})
		}
	}
	return objects, *cmp.Or(page.NextMarker, new("")), nil
}

func describe(tag *azcore.ETag, size *int64, metadata map[string]*string) (bucket.Info, error) {
	if tag == nil || *tag == "" || size == nil {
		return bucket.Info{}, errNotAzure
	}
	sum, err := strconv.ParseUint(entry(metadata, sumName), 16, 32)
	return bucket.Info{Size: *size, ETag: bucket.ETag(strings.Trim(string(*tag), `"`)), CRC32C: uint32(sum), Summed: err == nil}, nil
}

// entry returns a value of a blob's metadata, whose names are not case-sensitive.
func entry(metadata map[string]*string, name string) string {
	for key, value := range metadata {
		if strings.EqualFold(key, name) && value != nil {
			return *value
		}
	}
	return ""
}
