package s3

import (
	"bytes"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/minio/minio-go/v7"

	"github.com/remora-storage/remora/tiering/bucket"
)

// proxyError is a response that did not come from an S3 server, typically from a web proxy whose
// backend is down. It says nothing about the bucket or the object.
type proxyError struct{ status string }

func (e *proxyError) Error() string { return fmt.Sprintf("HTTP %s is not an S3 response", e.status) }

// proxyFilter turns responses that did not come from an S3 server into a proxyError. It has to sit
// below minio-go, which invents the code NoSuchKey for every 404 that it cannot parse.
type proxyFilter struct{ next http.RoundTripper }

// maxErrorBody is how many bytes of an error response are read.
const maxErrorBody = 1 << 20

// RoundTrip implements http.RoundTripper.
func (f proxyFilter) RoundTrip(req *http.Request) (*http.Response, error) {
	res, err := f.next.RoundTrip(req)
	switch {
	case err != nil:
		return nil, err
	case isWebPage(req, res):
		return nil, errors.Join(&proxyError{res.Status}, res.Body.Close())
	case req.Method == http.MethodHead || !isFinal(res.StatusCode):
		return res, nil
	}
	body, err := io.ReadAll(io.LimitReader(res.Body, maxErrorBody))
	if err = errors.Join(err, res.Body.Close()); err != nil {
		return nil, err
	}
	// Some S3 servers send 403 and 412 without a body. Only a 404 has to prove its origin.
	if !isS3Error(body) && (len(body) > 0 || res.StatusCode == http.StatusNotFound) {
		return nil, &proxyError{res.Status}
	}
	res.Body = io.NopCloser(bytes.NewReader(body))
	return res, nil
}

// isFinal reports whether a status would end a request without a retry if S3 had sent it.
func isFinal(status int) bool {
	switch status {
	case http.StatusUnauthorized, http.StatusForbidden, http.StatusNotFound, http.StatusMethodNotAllowed,
		http.StatusGone, http.StatusPreconditionFailed, http.StatusNotImplemented:
		return true
	}
	return false
}

// isWebPage reports whether a response is a page, such as a maintenance notice. minio-go would take
// it for an object, an empty listing or a successful deletion. Put checks for an ETag instead.
func isWebPage(req *http.Request, res *http.Response) bool {
	return req.Method != http.MethodPut && res.StatusCode == http.StatusOK &&
		strings.HasPrefix(res.Header.Get("Content-Type"), "text/html")
}

func isS3Error(body []byte) bool {
	var document struct {
		XMLName xml.Name `xml:"Error"`
		Code    string
	}
	return xml.Unmarshal(body, &document) == nil && document.Code != ""
}

// confirmHead checks the error of a HEAD request with a GET of one byte. A response to HEAD has no
// body, so a missing object, a missing bucket and a proxy's 404 all look the same.
func (e *Endpoint) confirmHead(ctx context.Context, key string, headErr error) error {
	missing := errors.Is(headErr, bucket.ErrNotFound)
	if !missing && !errors.Is(headErr, bucket.ErrDenied) && !errors.Is(headErr, bucket.ErrExists) {
		return headErr
	}
	var opts minio.GetObjectOptions
	if err := opts.SetRange(0, 0); err != nil {
		return err
	}
	body, _, _, err := e.client.GetObject(ctx, e.location.bucket, e.object(key), opts)
	if err == nil {
		_ = body.Close() // nothing was read
		return fmt.Errorf("%w: HEAD failed for an object that GET returned", bucket.ErrUnavailable)
	}
	if err = e.explain(ctx, err, bucket.Condition{}); missing || bucket.Temporary(err) {
		return err
	}
	return headErr
}
