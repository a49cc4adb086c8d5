package s3

import (
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/minio/minio-go/v7/pkg/s3utils"
)

// googleTransport translates between S3 and the XML API of Google Cloud Storage, which has no
// If-Match for writes and rejects a mix of x-amz and x-goog headers. An object's generation serves
// as its ETag.
type googleTransport struct {
	end  *Endpoint
	next http.RoundTripper
}

// RoundTrip implements http.RoundTripper.
func (g googleTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	v, err := g.end.client.GetCreds()
	if err != nil {
		return nil, err
	}
	req = req.Clone(req.Context())
	if !translateRequest(req.Header) {
		return &http.Response{StatusCode: http.StatusPreconditionFailed, Header: http.Header{}, Request: req,
			Body: io.NopCloser(strings.NewReader(""))}, nil
	}
	if g.end.cfg.Identity == IdentityGCP {
		req.Header.Set("Authorization", "Bearer "+v.SessionToken)
	} else {
		signGoogle(req, v.AccessKeyID, v.SecretAccessKey, time.Now())
	}
	res, err := g.next.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	res.Header.Set("ETag", res.Header.Get("X-Goog-Generation"))
	for hash := range strings.SplitSeq(strings.Join(res.Header.Values("X-Goog-Hash"), ","), ",") {
		if sum, ok := strings.CutPrefix(strings.TrimSpace(hash), "crc32c="); ok {
			res.Header.Set(checksumHeader, sum)
		}
	}
	return res, nil
}

// translateRequest replaces the S3 headers. It returns false if If-Match is not a generation, and
// therefore matches no object.
func translateRequest(h http.Header) bool {
	const condition = "X-Goog-If-Generation-Match"
	if tag := strings.Trim(h.Get("If-Match"), `"`); tag != "" {
		if generation, err := strconv.ParseInt(tag, 10, 64); err != nil || generation <= 0 {
			return false
		}
		h.Set(condition, tag)
	} else if h.Get("If-None-Match") == "*" {
		h.Set(condition, "0")
	}
	if sum := h.Get(checksumHeader); sum != "" {
		h.Set("X-Goog-Hash", "crc32c="+sum)
	}
	for name := range h {
		if strings.HasPrefix(name, "X-Amz-") || strings.HasPrefix(name, "If-") {
			delete(h, name)
		}
	}
	return true
}

// signGoogle adds a GOOG4-HMAC-SHA256 signature, which minio-go cannot produce.
func signGoogle(req *http.Request, accessKey, secret string, now time.Time) {
	const algorithm, payload = "GOOG4-HMAC-SHA256", "UNSIGNED-PAYLOAD"
	stamp := now.UTC().Format("20060102T150405Z")
	req.Header.Set("X-Goog-Date", stamp)
	req.Header.Set("X-Goog-Content-Sha256", payload)
	var names []string
	for name := range req.Header {
		if strings.HasPrefix(name, "X-Goog-") {
			names = append(names, strings.ToLower(name))
		}
	}
	slices.Sort(names)
	headers := "host:" + req.URL.Host + "\n"
	for _, name := range names {
		headers += name + ":" + req.Header.Get(name) + "\n"
	}
	signed := "host;" + strings.Join(names, ";")
	canonical := strings.Join([]string{req.Method, s3utils.EncodePath(req.URL.Path),
		s3utils.QueryEncode(req.URL.Query()), headers, signed, payload}, "\n")
	scope := stamp[:8] + "/auto/storage/goog4_request"
	text := fmt.Sprintf("%s\n%s\n%s\n%x", algorithm, stamp, scope, sha256.Sum256([]byte(canonical)))
	sum := []byte("GOOG4" + secret)
	for _, part := range append(strings.Split(scope, "/"), text) {
		mac := hmac.New(sha256.New, sum)
		mac.Write([]byte(part))
		sum = mac.Sum(nil)
	}
	req.Header.Set("Authorization", fmt.Sprintf("%s Credential=%s/%s, SignedHeaders=%s, Signature=%x",
		algorithm, accessKey, scope, signed, sum))
}
