package s3

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/tiering/bucket"
)

// issuer mocks STS, the Pod Identity agent, IMDSv2 and the GKE metadata server, in memory.
type issuer struct{ issued, status int }

func (i *issuer) token() string { return fmt.Sprint("token-", i.issued) }

func (i *issuer) serve(w http.ResponseWriter, r *http.Request) {
	const roles = "GET 169.254.169.254/latest/meta-data/iam/security-credentials/"
	request, expiry := r.Method+" "+r.URL.Host+r.URL.Path, time.Now().Add(time.Hour).UTC().Format(time.RFC3339)
	session := r.Header.Get("X-Aws-Ec2-Metadata-Token") == "session"
	switch {
	case i.status != 0:
		reject(w, i.status, "Refused")
	case request == "POST sts.us-east-1.amazonaws.com" && r.FormValue("WebIdentityToken") == "jwt" && r.FormValue("RoleArn") == "role":
		i.issued++
		_, _ = fmt.Fprintf(w, `<AssumeRoleWithWebIdentityResponse xmlns="https://sts.amazonaws.com/doc/2011-06-15/">
			<AssumeRoleWithWebIdentityResult><Credentials><AccessKeyId>a</AccessKeyId><SecretAccessKey>b</SecretAccessKey>
			<SessionToken>%s</SessionToken><Expiration>%s</Expiration></Credentials></AssumeRoleWithWebIdentityResult>
			</AssumeRoleWithWebIdentityResponse>`, i.token(), expiry)
	case request == "PUT 169.254.169.254/latest/api/token":
		_, _ = fmt.Fprint(w, "session")
	case request == roles && session:
		_, _ = fmt.Fprint(w, "node")
	case request == roles+"node" && session, request == "GET 127.0.0.1/v1/credentials" && r.Header.Get("Authorization") == "jwt":
		i.issued++
		_, _ = fmt.Fprintf(w, `{"Code":"Success","AccessKeyId":"a","SecretAccessKey":"b","Token":%q,"Expiration":%q}`, i.token(), expiry)
	case strings.HasSuffix(request, "/computeMetadata/v1/instance/service-accounts/default/token") && r.Header.Get("Metadata-Flavor") == "Google":
		i.issued++
		_, _ = fmt.Fprintf(w, `{"access_token":%q,"expires_in":3600,"token_type":"Bearer"}`, i.token())
	default:
		reject(w, http.StatusForbidden, "AccessDenied")
	}
}

func TestIdentities(t *testing.T) {
	file := filepath.Join(t.TempDir(), "token")
	require.NoError(t, os.WriteFile(file, []byte("jwt"), 0o600))
	for source, env := range map[string]map[string]string{
		"IRSA":          {"AWS_WEB_IDENTITY_TOKEN_FILE": file, "AWS_ROLE_ARN": "role"},
		"Pod Identity":  {"AWS_CONTAINER_CREDENTIALS_FULL_URI": "http://127.0.0.1/v1/credentials", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE": file},
		"instance role": nil,
		"Google":        {"GCE_METADATA_HOST": "127.0.0.1"},
	} {
		t.Run(source, func(t *testing.T) {
			for _, variable := range os.Environ() {
				if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "AWS_") {
					t.Setenv(name, "")
				}
			}
			for name, value := range env {
				t.Setenv(name, value)
			}
			synctest.Test(t, func(t *testing.T) { testIdentity(t, source) })
		})
	}
}

func testIdentity(t *testing.T, source string) {
	url, store, from, revoked := "s3://volumes?lookup=path&identity=aws", faulty.New().ServeHTTP, &issuer{}, "none"
	status, code := http.StatusBadRequest, "ExpiredToken"
	if source == "Google" {
		url, store, status, code = "gs://volumes?identity=gcp", google(), http.StatusUnauthorized, "AuthenticationRequired"
	}
	p, err := parse(url)
	require.NoError(t, err)
	end, err := newEndpoint(Config{Identity: p.identity}.withDefaults(), p, handlerTransport(func(w http.ResponseWriter, r *http.Request) {
		token := r.Header.Get("X-Amz-Security-Token")
		if bearer, ok := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer "); ok {
			token = bearer
		}
		if token != from.token() || token == revoked {
			reject(w, status, code)
			return
		}
		store(w, r)
	}), handlerTransport(from.serve))
	require.NoError(t, err)
	b := bucket.New(end, bucket.Config{})
	_, err = b.PutNew(t.Context(), "key", bucket.Bytes([]byte("data")))
	require.NoError(t, err)
	read := func() error {
		_, _, err := b.GetAll(t.Context(), "key", 4)
		return err
	}
	revoked = from.token()
	require.NoError(t, read(), "a read is retried with new credentials")
	require.Equal(t, 2, from.issued)
	time.Sleep(50 * time.Minute)
	require.NoError(t, read())
	require.Equal(t, 3, from.issued, "credentials are refreshed before they expire")
	from.status = http.StatusServiceUnavailable
	time.Sleep(50 * time.Minute)
	require.NoError(t, read(), "valid credentials outlast an outage of their issuer")
	time.Sleep(11 * time.Minute)
	require.ErrorIs(t, read(), bucket.ErrUnavailable)
	from.status = http.StatusForbidden
	err = read()
	require.ErrorIs(t, err, bucket.ErrDenied)
	require.ErrorContains(t, err, source)
	require.NotContains(t, err.Error(), "token-")
}

func TestIdentityNeedsOptIn(t *testing.T) {
	p, err := parse("s3://volumes")
	require.NoError(t, err)
	none := handlerTransport(func(_ http.ResponseWriter, r *http.Request) { t.Errorf("unexpected request to %v", r.URL) })
	end, err := newEndpoint(Config{}.withDefaults(), p, none, none)
	require.NoError(t, err)
	require.ErrorIs(t, end.Delete(t.Context(), "key"), bucket.ErrDenied)
	for _, url := range []string{"s3://volumes?identity=AWS", "s3://volumes?identity=gcp", "gs://volumes?identity=aws",
		"http://storage.googleapis.com/volumes?identity=gcp"} {
		_, err := New(Config{URL: url})
		require.ErrorContains(t, err, "identity")
	}
}
