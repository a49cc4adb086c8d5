package relay

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"time"

	"github.com/remora-storage/remora/internal/identity"
	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/tiering/bucket"
)

// Client is a bucket.Endpoint that sends its requests through the node's keeper.
type Client struct {
	class      func(key string) string
	httpClient *http.Client
}

// NewClient returns a client that calls access for the keeper's address and a certificate on every
// new connection. class returns the name of the class whose bucket stores a key.
func NewClient(access func(context.Context) (identity.Access, error), class func(key string) string) *Client {
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
		defer cancel()
		a, err := access(ctx)
		if err != nil {
			return nil, err
		}
		cfg, err := a.Client(Service)
		if err != nil {
			return nil, err
		}
		return (&tls.Dialer{Config: cfg}).DialContext(ctx, "tcp", a.Address)
	}
	return &Client{class, &http.Client{Timeout: requestTimeout, Transport: &http.Transport{
		DialTLSContext: dial, MaxIdleConnsPerHost: 16, IdleConnTimeout: 15 * time.Second, DisableCompression: true}}}
}

// Put implements bucket.Endpoint.
func (c *Client) Put(ctx context.Context, key string, b bucket.Body, when bucket.Condition) (bucket.ETag, error) {
	_, a, err := c.do(ctx, request{Op: "put", Key: key, Same: when.Same, Length: b.Size, CRC32C: b.CRC32C},
		io.NewSectionReader(b.Content, 0, b.Size), nil)
	return a.Info.ETag, err
}

// Get implements bucket.Endpoint.
func (c *Client) Get(ctx context.Context, key string, p []byte, offset int64, same bucket.ETag,
) (n int, info bucket.Info, _ error) {
	for piece := range slices.Chunk(p, maxRange) {
		r := request{Op: "get", Key: key, Same: same, Offset: offset + int64(n), Length: int64(len(piece))}
		more, a, err := c.do(ctx, r, nil, piece)
		if n, info, same = n+more, cmp.Or(a.Info, info), a.Info.ETag; err != nil || more < len(piece) {
			return n, info, err
		}
	}
	return n, info, nil
}

// Head implements bucket.Endpoint.
func (c *Client) Head(ctx context.Context, key string) (bucket.Info, error) {
	_, a, err := c.do(ctx, request{Op: "head", Key: key}, nil, nil)
	return a.Info, err
}

// Delete implements bucket.Endpoint.
func (c *Client) Delete(ctx context.Context, key string) error {
	_, _, err := c.do(ctx, request{Op: "delete", Key: key}, nil, nil)
	return err
}

// CheckProtection implements bucket.ProtectionChecker. The keeper allows it only to the controller.
func (c *Client) CheckProtection(ctx context.Context) (bucket.Protection, error) {
	_, a, err := c.do(ctx, request{Op: "protection", Key: "check"}, nil, nil)
	return a.Protection, err
}

func (c *Client) do(ctx context.Context, r request, body io.Reader, into []byte) (int, response, error) {
	var a response
	unavailable := func(err error) error {
		return cmp.Or(ctx.Err(), fmt.Errorf("%w: request through the node's keeper failed: %w",
			bucket.ErrUnavailable, err))
	}
	if r.Class = c.class(r.Key); r.Class == "" {
		return 0, a, fmt.Errorf("%w: the volume's class had no spec.bucket when its pod was created",
			bucket.ErrNoBucket)
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "https://"+Service, body)
	if err != nil {
		return 0, a, err
	}
	setHeader(req.Header, r)
	req.Header.Set(telemetry.TraceparentHeader, telemetry.Traceparent(ctx))
	res, err := c.httpClient.Do(req)
	if err != nil {
		return 0, a, unavailable(errors.Unwrap(err)) // omit the URL, which is not a real address
	}
	defer res.Body.Close()
	if err := json.Unmarshal([]byte(res.Header.Get(header)), &a); err != nil {
		return 0, a, unavailable(err)
	}
	n, err := io.ReadFull(res.Body, into[:min(int64(len(into)), max(res.ContentLength, 0))])
	if err != nil { // do not wrap: io.ErrUnexpectedEOF would mean the end of the object
		return n, a, unavailable(errors.New("the response was truncated"))
	}
	return n, a, a.err()
}
