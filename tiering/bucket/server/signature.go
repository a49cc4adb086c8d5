package server

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/minio/minio-go/v7/pkg/s3utils"
)

// maxSkew is how far the clock of a client may be off. It also limits the replay of a request.
const maxSkew = 15 * time.Minute

var authorization = regexp.MustCompile(
	`^AWS4-HMAC-SHA256 Credential=([^/]+)/([^,]+/s3/aws4_request), ?SignedHeaders=([^,]+), ?Signature=([0-9a-f]{64})$`)

// verify checks the AWS Signature Version 4 of a request. Like S3 with UNSIGNED-PAYLOAD, it leaves the
// protection of the body to TLS.
func (c Credentials) verify(r *http.Request, now time.Time) error {
	m := authorization.FindStringSubmatch(r.Header.Get("Authorization"))
	stamp := r.Header.Get("X-Amz-Date")
	signedAt, err := time.Parse("20060102T150405Z", stamp)
	if m == nil || err != nil {
		return refuse(http.StatusForbidden, "AccessDenied", "the request has no AWS Signature Version 4")
	}
	accessKey, scope, names, signature := m[1], m[2], strings.Split(m[3], ";"), m[4]
	canonical := []string{r.Method, s3utils.EncodePath(r.URL.Path), s3utils.QueryEncode(r.URL.Query())}
	for _, name := range names {
		value := strings.Join(r.Header.Values(name), ",")
		if name == "host" {
			value = r.Host
		}
		canonical = append(canonical, name+":"+strings.Join(strings.Fields(value), " "))
	}
	canonical = append(canonical, "", m[3], r.Header.Get("X-Amz-Content-Sha256"))
	text := fmt.Sprintf("AWS4-HMAC-SHA256\n%s\n%s\n%x", stamp, scope, sha256.Sum256([]byte(strings.Join(canonical, "\n"))))
	sum := []byte("AWS4" + c.SecretKey)
	for _, part := range append(strings.Split(scope, "/"), text) {
		mac := hmac.New(sha256.New, sum)
		mac.Write([]byte(part))
		sum = mac.Sum(nil)
	}
	switch {
	case accessKey != c.AccessKey:
		return refuse(http.StatusForbidden, "InvalidAccessKeyId", "the access key is unknown")
	case !hmac.Equal([]byte(hex.EncodeToString(sum)), []byte(signature)):
		return refuse(http.StatusForbidden, "SignatureDoesNotMatch", "the signature is wrong")
	case now.Sub(signedAt).Abs() > maxSkew:
		return refuse(http.StatusForbidden, "RequestTimeTooSkewed", "the clocks differ by more than "+maxSkew.String())
	}
	for _, name := range []string{"If-Match", "If-None-Match", checksumHeader} {
		if r.Header.Get(name) != "" && !slices.Contains(names, strings.ToLower(name)) {
			return refuse(http.StatusForbidden, "AccessDenied", "the signature does not cover "+name)
		}
	}
	return nil
}
