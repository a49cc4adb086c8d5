package s3

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"cloud.google.com/go/compute/metadata"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/remora-storage/remora/tiering/bucket"
)

// Identity selects temporary credentials that a cloud issues to this process. Its settings come only
// from the environment of the process, so a Secret cannot redirect a token.
type Identity string

// The cloud identities.
const (
	IdentityAWS Identity = "aws" // IRSA, EKS Pod Identity or the EC2 instance role, in this order
	IdentityGCP Identity = "gcp" // the metadata server of GKE or Compute Engine
)

func (i Identity) validate(p location) error {
	switch {
	case i != "" && i != IdentityAWS && i != IdentityGCP:
		return fmt.Errorf("bucket %v: unknown identity %q; use aws or gcp", p, i)
	case i == IdentityGCP && !(p.google && p.secure), i == IdentityAWS && p.google:
		return fmt.Errorf("bucket %v: identity %s does not work with this server; use gcp for gs:// URLs, "+
			"and aws for Amazon S3", p, i)
	}
	return nil
}

const (
	fetchTimeout = 10 * time.Second
	fetchSpacing = time.Second // limits the requests that denied bucket requests cause
	refreshRetry = time.Minute // delay after a failed refresh, while the old credentials are valid
)

// cloudCredentials is a provider that refreshes credentials after 80% of their lifetime, and keeps
// using valid ones if that fails. credentials.Credentials serializes all calls.
type cloudCredentials struct {
	source, fix string // for errors
	fetch       func(context.Context) (credentials.Value, error)

	value              credentials.Value
	err                error
	fetched, refreshAt time.Time
}

func newCloudCredentials(i Identity, p location, transport http.RoundTripper) *cloudCredentials {
	client := &http.Client{Transport: overloadFilter{transport}}
	if i == IdentityGCP {
		return &cloudCredentials{source: "the Google metadata server", fetch: googleToken(client),
			fix: "enable Workload Identity Federation for the cluster and the node pool"}
	}
	iam := &credentials.IAM{Client: client, Region: p.region}
	c := &cloudCredentials{fetch: func(ctx context.Context) (credentials.Value, error) {
		return iam.RetrieveWithCredContext(&credentials.CredContext{Context: ctx})
	}}
	switch { // the order in which credentials.IAM chooses
	case os.Getenv("AWS_WEB_IDENTITY_TOKEN_FILE") != "":
		iam.Endpoint = os.Getenv("AWS_ENDPOINT_URL_STS")
		c.source, c.fix = "AWS STS (IRSA)", "check that the role in AWS_ROLE_ARN trusts this service account"
	case cmp.Or(os.Getenv("AWS_CONTAINER_CREDENTIALS_FULL_URI"), os.Getenv("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI")) != "":
		c.source, c.fix = "EKS Pod Identity", "check the Pod Identity agent and the association of this service account"
	default:
		iam.Endpoint = strings.TrimSuffix(os.Getenv("AWS_EC2_METADATA_SERVICE_ENDPOINT"), "/")
		c.source, c.fix = "the EC2 instance role", "set up IRSA or EKS Pod Identity and restart the pod, or attach "+
			"a role to the instance and set its metadata hop limit to 2"
		if strings.EqualFold(os.Getenv("AWS_EC2_METADATA_DISABLED"), "true") {
			c.fetch = func(context.Context) (credentials.Value, error) {
				return credentials.Value{}, errors.New("AWS_EC2_METADATA_DISABLED is true")
			}
		}
	}
	return c
}

// googleToken fetches OAuth access tokens. A token is returned as SessionToken, without keys.
func googleToken(client *http.Client) func(context.Context) (credentials.Value, error) {
	return func(ctx context.Context) (credentials.Value, error) {
		text, err := metadata.NewClient(client).GetWithContext(ctx, "instance/service-accounts/default/token")
		if err != nil {
			return credentials.Value{}, err
		}
		var token struct {
			Value   string `json:"access_token"`
			Seconds int64  `json:"expires_in"`
		}
		err = json.Unmarshal([]byte(text), &token)
		return credentials.Value{SessionToken: token.Value, SignerType: credentials.SignatureAnonymous,
			Expiration: time.Now().Add(time.Duration(token.Seconds) * time.Second)}, err
	}
}

// IsExpired implements credentials.Provider.
func (c *cloudCredentials) IsExpired() bool { return !time.Now().Before(c.refreshAt) }

// Retrieve implements credentials.Provider.
func (c *cloudCredentials) Retrieve() (credentials.Value, error) {
	return c.RetrieveWithCredContext(nil)
}

// RetrieveWithCredContext implements credentials.Provider. All waiting requests share the result, so
// the fetch has its own timeout instead of one request's context.
func (c *cloudCredentials) RetrieveWithCredContext(*credentials.CredContext) (credentials.Value, error) {
	if time.Since(c.fetched) < fetchSpacing {
		return c.value, c.err
	}
	ctx, cancel := context.WithTimeout(context.Background(), fetchTimeout)
	defer cancel()
	v, err := c.fetch(ctx)
	if err == nil && v.SessionToken == "" {
		err = errors.New("the response contains no token")
	}
	now := time.Now()
	c.fetched, c.err = now, nil
	switch remaining := c.value.Expiration.Sub(now); {
	case err == nil:
		c.value, c.refreshAt = v, now.Add(v.Expiration.Sub(now)/5*4)
	case remaining > 0:
		c.refreshAt = now.Add(min(refreshRetry, remaining))
	default:
		c.err = &identityError{fmt.Errorf("%w: cannot get credentials from %s: %w; %s", fetchErrorKind(err), c.source, err, c.fix)}
	}
	return c.value, c.err
}

// fetchErrorKind separates an unavailable issuer, which is retried, from a refusal.
func fetchErrorKind(err error) error {
	_, network := errors.AsType[*url.Error](err)
	sts, _ := errors.AsType[credentials.ErrorResponse](err)
	if code := sts.STSError.Code; network || errors.Is(err, context.DeadlineExceeded) ||
		code == "Throttling" || code == "IDPCommunicationError" || code == "ExpiredTokenException" {
		return bucket.ErrUnavailable
	}
	return bucket.ErrDenied
}

// identityError carries a complete error message through minio-go.
type identityError struct{ error }

// overloadFilter turns 429 and 5xx into transport errors, because minio-go keeps only the text of a
// status.
type overloadFilter struct{ next http.RoundTripper }

// RoundTrip implements http.RoundTripper.
func (f overloadFilter) RoundTrip(req *http.Request) (*http.Response, error) {
	res, err := f.next.RoundTrip(req)
	if err == nil && (res.StatusCode >= 500 || res.StatusCode == http.StatusTooManyRequests) {
		return nil, errors.Join(fmt.Errorf("HTTP %s", res.Status), res.Body.Close())
	}
	return res, err
}

// newIdentityTransport returns the transport for fetching credentials. Metadata servers use plain
// HTTP and are local to the node, so only HTTPS requests, to STS, go through a proxy.
func newIdentityTransport(cfg Config, p location) (*http.Transport, error) {
	p.secure = true
	t, err := newTransport(cfg, p)
	if err != nil {
		return nil, err
	}
	t.Proxy = func(req *http.Request) (*url.URL, error) {
		if req.URL.Scheme != "https" {
			return nil, nil
		}
		return http.ProxyFromEnvironment(req)
	}
	return t, nil
}
