package s3

import (
	"context"
	"crypto/md5"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/xml"
	"io"
	"maps"
	"net/http"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/signer"

	"github.com/remora-storage/remora/tiering/bucket"
)

// maxRawBody limits a response to a rawRequest. It has room for the 1,000 lifecycle rules that S3 allows.
const maxRawBody = 4 << 20

// rawRequest is a request that minio-go would not send, or whose response it would not fully return.
type rawRequest struct {
	method string
	object string // with the prefix; empty for the bucket itself
	query  string
	header http.Header
	body   string
}

type rawResponse struct {
	header  http.Header
	body    []byte
	failure minio.ErrorResponse // always has the status, and a code if the body is an S3 error
}

func (r rawResponse) succeeded() bool { return r.failure.StatusCode/100 == 2 }

// send signs and sends a request once. It returns an error only if there is no complete response.
func (e *Endpoint) send(ctx context.Context, r rawRequest) (response rawResponse, err error) {
	defer func() { err = e.explain(ctx, err, bucket.Condition{}) }()
	target, err := e.client.Presign(ctx, r.method, e.location.bucket, r.object, time.Minute, nil)
	if err != nil {
		return response, err
	}
	target.RawQuery = r.query // policies can treat presigned requests differently
	req, err := http.NewRequestWithContext(ctx, r.method, target.String(), strings.NewReader(r.body))
	if err != nil {
		return response, err
	}
	keys, err := e.client.GetCreds()
	if err != nil {
		return response, err
	}
	maps.Copy(req.Header, r.header)
	sha, sum := sha256.Sum256([]byte(r.body)), md5.Sum([]byte(r.body))
	req.Header.Set("X-Amz-Content-Sha256", hex.EncodeToString(sha[:]))
	if r.body != "" {
		req.Header.Set("Content-Md5", base64.StdEncoding.EncodeToString(sum[:]))
	}
	res, err := e.transport.RoundTrip(signer.SignV4(*req, keys.AccessKeyID, keys.SecretAccessKey, keys.SessionToken,
		e.location.region))
	if err != nil {
		return response, err
	}
	defer res.Body.Close()
	response.header = res.Header
	if response.body, err = io.ReadAll(io.LimitReader(res.Body, maxRawBody)); err != nil {
		return response, err
	}
	if xml.Unmarshal(response.body, &response.failure) != nil {
		response.failure = minio.ErrorResponse{} // not an S3 error
	}
	response.failure.StatusCode = res.StatusCode
	return response, nil
}
