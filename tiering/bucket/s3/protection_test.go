package s3_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"github.com/minio/minio-go/v7"
	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/e2e/cluster/binaries"
	"github.com/remora-storage/remora/e2e/gateway"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/bucket/s3"
)

// TestProtection grants a real server's user one dangerous permission at a time.
func TestProtection(t *testing.T) {
	ctx := t.Context()
	executable, err := binaries.Bucket(ctx, os.Stderr)
	require.NoError(t, err)
	g, err := gateway.Start(ctx, gateway.Config{Dir: t.TempDir(), Bucket: "volumes", Versions: t.TempDir()}, executable)
	require.NoError(t, err)
	t.Cleanup(g.Close)
	user, err := g.AddUser(ctx)
	require.NoError(t, err)
	admin, err := g.Administrator()
	require.NoError(t, err)
	end, err := s3.New(s3.Config{URL: g.URL + "/prefix", AccessKey: user.AccessKey, SecretKey: user.SecretKey})
	require.NoError(t, err)
	expect := func(allowed string, state bucket.ProtectionState, text string) {
		t.Helper()
		require.NoError(t, g.SetPolicy(ctx, user, `{"Version": "2012-10-17", "Statement": [{"Effect": "Allow",
			"Action": ["s3:PutObject", "s3:GetObject", "s3:DeleteObject", "s3:GetBucketVersioning", "s3:`+allowed+`"],
			"Resource": ["arn:aws:s3:::BUCKET", "arn:aws:s3:::BUCKET/*"]}]}`))
		before, err := admin.GetBucketPolicy(ctx, "volumes")
		require.NoError(t, err)
		p, err := end.CheckProtection(ctx)
		require.NoError(t, err, allowed)
		require.Equal(t, state, p.State, "%s: %v", allowed, p)
		require.Contains(t, p.Detail+p.Fix, text)
		after, err := admin.GetBucketPolicy(ctx, "volumes")
		require.NoError(t, err)
		require.Equal(t, before, after)
	}
	const harmless = "GetLifecycleConfiguration"
	expect(harmless, bucket.Unprotected, "versioning is off")
	require.NoError(t, admin.EnableVersioning(ctx, "volumes"))
	expect("DeleteObjectVersion", bucket.Unprotected, "can delete old versions")
	expect("PutBucketVersioning", bucket.ProtectionUnknown, "deny s3:PutBucketVersioning")
	expect("PutBucketPolicy", bucket.ProtectionUnknown, "deny s3:PutBucketPolicy")
	expect(harmless, bucket.Protected, "no lifecycle rule")
	require.NoError(t, admin.SuspendVersioning(ctx, "volumes"))
	expect(harmless, bucket.Unprotected, "suspended")
	for o := range admin.ListObjectsIter(ctx, "volumes", minio.ListObjectsOptions{Recursive: true}) {
		t.Errorf("the check has left %q: %v", o.Key, o.Err)
	}
}

// TestProtectionResponses covers lifecycle rules and Object Lock, with a mock of a protected bucket in
// which one response differs.
func TestProtectionResponses(t *testing.T) {
	rule := func(status, prefix, action string) string {
		return fmt.Sprintf("<Rule><ID>r</ID><Status>%s</Status><Filter><Prefix>%s</Prefix></Filter>%s</Rule>", status, prefix, action)
	}
	old := func(field string, n int) string {
		return fmt.Sprintf("<NoncurrentVersionExpiration><%s>%d</%[1]s></NoncurrentVersionExpiration>", field, n)
	}
	rules := func(all ...string) string {
		return "<LifecycleConfiguration>" + strings.Join(all, "") + "</LifecycleConfiguration>"
	}
	refusal := func(code string) string { return "<Error><Code>" + code + "</Code></Error>" }
	excluding := func(prefix string) string {
		return "<VersioningConfiguration><ExcludedPrefixes><Prefix>" + prefix + "</Prefix></ExcludedPrefixes></VersioningConfiguration>"
	}
	moving := func(element string, classes ...string) (action string) {
		for _, class := range classes {
			action += fmt.Sprintf("<%s><StorageClass>%s</StorageClass></%[1]s>", element, class)
		}
		return rules(rule("Enabled", "", action))
	}
	const unused = "versionId=00000000-0000-4000-8000-000000000001"
	month := rule("Enabled", "", old("NoncurrentDays", 30))
	for _, c := range []struct {
		request string
		status  int
		body    string
		state   bucket.ProtectionState
		text    string
	}{
		{"GET lifecycle=", 200, rules(month), bucket.Protected, "the last 30 day"},
		{"GET lifecycle=", 200, rules(month, rule("Enabled", "east/tenant/", old("NoncurrentDays", 7))), bucket.Protected, "last 7 day"},
		{"GET lifecycle=", 200, rules(month, rule("Enabled", "eastern/", old("NoncurrentDays", 1)),
			rule("Disabled", "", old("NoncurrentDays", 2))), bucket.Protected, "the last 30 day"},
		{"GET lifecycle=", 200, rules(rule("Enabled", "ea", old("NewerNoncurrentVersions", 3))), bucket.Unprotected, `rule "r"`},
		{"GET lifecycle=", 200, rules(month, rule("Enabled", "", "<Expiration><Days>7</Days></Expiration>")), bucket.Unprotected, "current objects"},
		{"GET versioning=", 200, excluding("east/tenant/*"), bucket.Unprotected, "excluded from versioning"},
		{"GET versioning=", 200, excluding("eastern/*"), bucket.Protected, "the last 30 day"},
		{"GET versioning=", 403, refusal("AccessDenied"), bucket.ProtectionUnknown, "allow s3:GetBucketVersioning"},
		{"GET versioning=", 501, refusal("NotImplemented"), bucket.ProtectionUnknown, "the check failed"},
		{"GET lifecycle=", 200, moving("Transition", "GLACIER", "STANDARD_IA"), bucket.Unprotected, "class GLACIER"},
		{"GET lifecycle=", 200, moving("NoncurrentVersionTransition", "DEEP_ARCHIVE"), bucket.Unprotected, "class DEEP_ARCHIVE"},
		{"GET lifecycle=", 200, moving("Transition", "STANDARD_IA", "GLACIER_IR"), bucket.Protected, "no lifecycle rule"},
		{"GET lifecycle=", 200, "<html>proxy</html>", bucket.ProtectionUnknown, "the check failed"},
		{"PUT versionId=v1", 200, "", bucket.Unprotected, "overwrite old versions"},
		{"PUT versionId=v1", 400, refusal("InvalidRequest"), bucket.Protected, "the last 30 day"},
		{"PUT " + unused, 200, "", bucket.Unprotected, "overwrite old versions"},
		{"PUT " + unused, 400, refusal("InvalidRequest"), bucket.ProtectionUnknown, "HTTP 400 InvalidRequest"},
		{"PUT " + unused, 400, refusal("InvalidArgument"), bucket.Protected, "the last 30 day"},
		{"HEAD versionId=v1", 404, "", bucket.Unprotected, "x-minio-force-delete"},
		{"DELETE ", 204, "", bucket.ProtectionUnknown, "allow s3:GetObjectVersion"},
		{"DELETE ", 503, refusal("SlowDown"), bucket.ProtectionUnknown, "the check failed"},
		{"GET lifecycle=", 403, refusal("AccessDenied"), bucket.ProtectionUnknown, "allow s3:GetLifecycleConfiguration"},
		{"PUT lifecycle=", 400, refusal("MalformedXML"), bucket.ProtectionUnknown, "deny s3:PutLifecycleConfiguration"},
		{"PUT policy=", 403, refusal("SignatureDoesNotMatch"), bucket.ProtectionUnknown, "the check failed"},
		{"PUT versioning=", 403, "<html>proxy", bucket.ProtectionUnknown, "the check failed"},
		{"DELETE versionId=null", 204, "", bucket.Unprotected, "Object Lock"},
		{"DELETE versionId=v1", 503, refusal("SlowDown"), bucket.ProtectionUnknown, "the check failed"},
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			status, body := http.StatusForbidden, refusal("AccessDenied")
			query, _, _ := strings.Cut(r.URL.RawQuery, "&")
			switch r.Method + " " + query {
			case c.request:
				w.Header().Set("X-Amz-Version-Id", r.URL.Query().Get("versionId"))
				status, body = c.status, c.body
			case "GET versioning=":
				status, body = http.StatusOK, "<VersioningConfiguration/>"
			case "DELETE ":
				w.Header().Set("X-Amz-Delete-Marker", "true")
				status, body = http.StatusNoContent, ""
			case "GET lifecycle=":
				status, body = http.StatusOK, rules(month)
			case "PUT ":
				w.Header().Set("X-Amz-Version-Id", "v1")
				status, body = http.StatusOK, ""
			}
			w.WriteHeader(status)
			_, _ = io.WriteString(w, body)
		}))
		t.Cleanup(server.Close)
		end, err := s3.New(s3.Config{URL: server.URL + "/volumes/east", AccessKey: "a", SecretKey: "b"})
		require.NoError(t, err)
		p, _ := bucket.CheckProtection(t.Context(), end)
		require.Equal(t, c.state, p.State, "%v: %v", c, p)
		require.Contains(t, p.Detail+p.Fix, c.text)
	}
}
