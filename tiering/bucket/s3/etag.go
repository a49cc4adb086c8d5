package s3

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/minio/minio-go/v7/pkg/signer"

	"github.com/remora-storage/remora/tiering/bucket"
)

// Some versions of Ceph RGW, and DigitalOcean Spaces, compare If-Match with the ETag without
// removing the quotes, so every correct conditional PUT fails with 412. Repeating such a PUT without
// quotes would be unsafe, because another server may ignore a header that it cannot parse. Instead:
//
//  1. After a 412, a HEAD request reads the object's ETag. If it differs, the conflict is real.
//  2. Otherwise, probeQuotes tests both forms on a scratch object.
//  3. The endpoint drops the quotes only if the server rejected the current ETag with quotes,
//     accepted it without quotes, and rejected an outdated ETag without quotes.

// recheckConflict handles a PUT whose If-Match failed. unquoted is the form that the PUT used.
func (e *Endpoint) recheckConflict(ctx context.Context, key string, body bucket.Body, c bucket.Condition,
	unquoted bool,
) (bucket.ETag, error) {
	switch info, err := e.Head(ctx, key); {
	case errors.Is(err, bucket.ErrDenied): // a missing object, if the policy lacks ListBucket
		return "", bucket.ErrChanged
	case err != nil: // includes ErrNotFound, which is also Amazon's response to the PUT itself
		return "", err
	case info.ETag != c.Same || unquoted:
		return "", bucket.ErrChanged
	}
	if !e.unquoted.Load() {
		if err := e.probeQuotes(ctx); err != nil {
			return "", err
		}
	}
	if !e.unquoted.Load() {
		return "", bucket.ErrChanged
	}
	return e.put(ctx, key, body, c, true)
}

// probeQuotes sets e.unquoted if the server needs ETags without quotes and enforces them.
func (e *Endpoint) probeQuotes(ctx context.Context) error {
	key := "check/" + rand.Text()
	defer func() { _ = e.Delete(ctx, key) }() // a leftover scratch object is harmless
	write := func(same bucket.ETag, unquoted bool) (bucket.ETag, error) {
		return e.put(ctx, key, bucket.Bytes([]byte(rand.Text())), bucket.Condition{Same: same}, unquoted)
	}
	first, err := write("", false)
	if err != nil {
		return err
	}
	if _, err = write(first, false); !errors.Is(err, bucket.ErrChanged) {
		return err
	}
	if _, err = write(first, true); errors.Is(err, bucket.ErrChanged) {
		return fmt.Errorf("%w: the server rejects the current ETag in If-Match, with and without quotes",
			bucket.ErrConditions)
	} else if err != nil {
		return err
	}
	if _, err = write(first, true); err == nil {
		return fmt.Errorf("%w: the server rejects If-Match with quotes and ignores it without", bucket.ErrConditions)
	} else if !errors.Is(err, bucket.ErrChanged) {
		return err
	}
	e.unquoted.Store(true)
	return nil
}

// unquoteKey marks the context of a request whose If-Match must have no quotes.
type unquoteKey struct{}

// unquoter removes the quotes that minio-go always adds to If-Match, and signs the request again.
type unquoter struct {
	end  *Endpoint
	next http.RoundTripper
}

// RoundTrip implements http.RoundTripper.
func (u unquoter) RoundTrip(req *http.Request) (*http.Response, error) {
	if req.Context().Value(unquoteKey{}) == nil {
		return u.next.RoundTrip(req)
	}
	v, err := u.end.client.GetCreds()
	if err != nil {
		return nil, err
	}
	req = req.Clone(req.Context())
	req.Header.Set("If-Match", strings.Trim(req.Header.Get("If-Match"), `"`))
	return u.next.RoundTrip(signer.SignV4(*req, v.AccessKeyID, v.SecretAccessKey, v.SessionToken, u.end.location.region))
}
