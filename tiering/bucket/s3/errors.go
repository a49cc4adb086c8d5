package s3

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"

	"github.com/minio/minio-go/v7"

	"github.com/remora-storage/remora/tiering/bucket"
)

// explain maps a minio-go error to a sentinel error of package bucket, and adds the fix if there is
// one. It returns nil for nil.
func (e *Endpoint) explain(ctx context.Context, err error, c bucket.Condition) error {
	if err == nil {
		return nil
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if identity, ok := errors.AsType[*identityError](err); ok {
		return identity.error
	}
	if response, ok := errors.AsType[minio.ErrorResponse](err); ok && response.StatusCode != 0 {
		return e.responseError(response, c)
	}
	if missing, ok := errors.AsType[*credentialsError](err); ok {
		e.creds.Expire()
		return fmt.Errorf("%w: %s; %s", bucket.ErrDenied, missing.why, e.cfg.CredentialsFix)
	}
	return e.unreachable(err)
}

// responseError translates an S3 error response.
func (e *Endpoint) responseError(r minio.ErrorResponse, c bucket.Condition) error {
	detail := r.Code
	if r.Message != "" && r.Message != r.Code {
		detail += ": " + r.Message
	}
	switch r.Code {
	case "NoSuchBucket":
		return fmt.Errorf("%w: create the bucket %s, or correct the URL", bucket.ErrNoBucket, e.location.bucket)
	case "NoSuchKey", "NotFound":
		return bucket.ErrNotFound
	// minio-go uses the code "400 Bad Request" for HEAD, whose response has no error body.
	case "ExpiredToken", "TokenRefreshRequired", "ExpiredTokenException", "400 Bad Request":
		e.creds.Expire()
		return fmt.Errorf("%w (%s); %s", bucket.ErrExpired, detail, e.cfg.CredentialsFix)
	case "SignatureDoesNotMatch":
		e.creds.Expire()
		return fmt.Errorf("%w: the secret key does not match the access key; %s", bucket.ErrDenied, e.cfg.CredentialsFix)
	case "InvalidAccessKeyId", "InvalidToken", "XAdminUserNotFound":
		e.creds.Expire()
		return fmt.Errorf("%w: the server does not recognize the access key; %s", bucket.ErrDenied, e.cfg.CredentialsFix)
	case "RequestTimeout": // has status 400
		return fmt.Errorf("%w (%s)", bucket.ErrUnavailable, detail)
	case "InvalidObjectState":
		return fmt.Errorf("%w: the object is archived (%s), usually by a lifecycle rule; remove the rule, restore "+
			"the archived objects under %v (aws s3api restore-object), and copy them to a storage class with "+
			"immediate access", bucket.ErrDenied, detail, e.location)
	case "RequestTimeTooSkewed":
		return fmt.Errorf("%w: the clock of this machine is wrong (%s); correct it", bucket.ErrDenied, detail)
	case "AuthorizationHeaderMalformed", "PermanentRedirect", "InvalidRegion", "IllegalLocationConstraintException", "301 Moved Permanently":
		fix := "add ?region=REGION to the URL"
		if r.Region != "" {
			fix = "add ?region=" + r.Region + " to the URL"
		}
		return fmt.Errorf("%w: the bucket is not in region %s; %s", bucket.ErrAddress, e.location.region, fix)
	case "BadDigest", "CrcMismatch", "InvalidDigest", "XAmzContentChecksumMismatch", "IncompleteBody", "XAmzContentSHA256Mismatch":
		return fmt.Errorf("%w (%s)", bucket.ErrDamaged, detail)
	case "SlowDown", "SlowDownWrite", "SlowDownRead", "Throttling", "ThrottlingException", "RequestLimitExceeded", "TooManyRequests":
		return fmt.Errorf("%w (%s)", bucket.ErrSlowDown, detail)
	case "QuotaExceeded", "XMinioStorageFull", "InsufficientStorage", "XMinioAdminBucketQuotaExceeded":
		return fmt.Errorf("%w (%s)", bucket.ErrNoRoom, detail)
	}
	switch r.StatusCode {
	case http.StatusPreconditionFailed:
		if c.Same == "" {
			return bucket.ErrExists
		}
		return bucket.ErrChanged
	case http.StatusNotImplemented:
		return fmt.Errorf("%w (%s)", bucket.ErrConditions, detail)
	case http.StatusForbidden, http.StatusUnauthorized:
		e.creds.Expire()
		if r.StatusCode == http.StatusUnauthorized && e.cfg.Identity == IdentityGCP {
			return fmt.Errorf("%w (%s); %s", bucket.ErrExpired, detail, e.cfg.CredentialsFix)
		} else if e.location.google {
			return fmt.Errorf("%w (%s); grant roles/storage.objectUser on the bucket %s", bucket.ErrDenied, detail,
				e.location.bucket)
		}
		return fmt.Errorf("%w (%s); the bucket policy must allow PutObject, GetObject and DeleteObject under %v; "+
			"if the access key was revoked, %s", bucket.ErrDenied, detail, e.location, e.cfg.CredentialsFix)
	case http.StatusTooManyRequests:
		return fmt.Errorf("%w (%s)", bucket.ErrSlowDown, detail)
	case http.StatusInsufficientStorage:
		return fmt.Errorf("%w (%s)", bucket.ErrNoRoom, detail)
	case http.StatusConflict, http.StatusRequestTimeout: // a concurrent conditional request was in progress
		return fmt.Errorf("%w (%s)", bucket.ErrUnavailable, detail)
	}
	if r.StatusCode >= 500 {
		return fmt.Errorf("%w (%s)", bucket.ErrUnavailable, detail)
	}
	return fmt.Errorf("bucket request failed with HTTP %d, %s", r.StatusCode, detail)
}

// unreachable translates the error of a request that got no S3 response.
func (e *Endpoint) unreachable(err error) error {
	if proxy, ok := errors.AsType[*proxyError](err); ok {
		return fmt.Errorf("%w: %w; if this persists, check that %v is the S3 endpoint, and check any proxy in "+
			"front of it", bucket.ErrUnavailable, proxy, e.location)
	}
	if errors.Is(err, http.ErrSchemeMismatch) {
		return fmt.Errorf("%w: %s does not use TLS; change the URL to http://", bucket.ErrAddress, e.location.host)
	}
	if errors.Is(err, errTLS) {
		return fmt.Errorf("%w: %s requires TLS; change the URL to https://", bucket.ErrAddress, e.location.host)
	}
	if errors.Is(err, errNoResponse) {
		return fmt.Errorf("%w: %s closed the connection without a response; if it requires TLS, change the URL "+
			"to https://", bucket.ErrUnavailable, e.location.host)
	}
	if _, ok := errors.AsType[x509.UnknownAuthorityError](err); ok {
		return fmt.Errorf("%w: the certificate of %s is signed by an unknown CA; set AWS_CA_BUNDLE to the CA "+
			"certificate file (PEM)", bucket.ErrAddress, e.location.host)
	}
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return fmt.Errorf("%w: the certificate of %s is not valid: %w", bucket.ErrAddress, e.location.host, errors.Unwrap(err))
	}
	if dns, ok := errors.AsType[*net.DNSError](err); ok && dns.IsNotFound {
		return fmt.Errorf("%w: host %s not found; correct the URL", bucket.ErrUnavailable, dns.Name)
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return fmt.Errorf("%w: no data received for %v", bucket.ErrUnavailable, e.cfg.Stall)
	}
	return fmt.Errorf("%w: %w", bucket.ErrUnavailable, err)
}
