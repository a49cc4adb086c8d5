//go:build stores

package e2e

import (
	"crypto/rand"
	"strings"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/e2e/internal/procedure"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/bucket/s3"
)

// TestProtectionOnMinIO checks buckets with the policies of the manual. Only Object Lock together with the
// additional denial protects one.
func TestProtectionOnMinIO(t *testing.T) {
	ctx := t.Context()
	s := &store{t: t, dir: tempDir(t), access: "administrator", secret: rand.Text()}
	s.port = s.freePort()
	s.minio()
	s.open()
	server := "http://" + loopback(s.port)
	admin, err := minio.New(loopback(s.port), &minio.Options{Creds: credentials.NewStaticV4(s.access, s.secret, ""), Region: "us-east-1"})
	require.NoError(t, err)
	for _, name := range []string{"versioned", "locked", "retained"} {
		require.NoError(t, admin.MakeBucket(ctx, name, minio.MakeBucketOptions{ObjectLocking: name != "versioned"}))
		require.NoError(t, admin.EnableVersioning(ctx, name))
	}
	require.NoError(t, admin.SetObjectLockConfig(ctx, "retained", new(minio.Compliance), new(uint(1)), new(minio.Days)))
	general, err := procedure.BucketPolicy("..")
	require.NoError(t, err)
	forMinIO, err := procedure.MinIOPolicy("..")
	require.NoError(t, err)
	for _, c := range []struct {
		bucket, policy string
		state          bucket.ProtectionState
		detail         string
	}{
		{"versioned", general, bucket.Unprotected, "x-minio-force-delete, and .* overwrite old versions"},
		{"versioned", forMinIO, bucket.Unprotected, "x-minio-force-delete$"},
		{"locked", general, bucket.Unprotected, "^the credentials can overwrite old versions"},
		{"retained", general, bucket.Unprotected, "^the credentials can overwrite old versions"},
		{"locked", forMinIO, bucket.Protected, "cannot destroy"},
		{"retained", forMinIO, bucket.Protected, "cannot destroy"},
		{"locked", strings.Replace(forMinIO, `, "s3:GetBucketVersioning"`, "", 1), bucket.ProtectionUnknown, "versioning settings"},
	} {
		issuer, err := credentials.NewSTSAssumeRole(server, credentials.STSAssumeRoleOptions{AccessKey: s.access, SecretKey: s.secret,
			Policy: strings.NewReplacer("BUCKET", c.bucket, "PREFIX", "east").Replace(c.policy)})
		require.NoError(t, err)
		keys, err := issuer.GetWithContext(nil)
		require.NoError(t, err)
		end, err := s3.New(s3.Config{URL: server + "/" + c.bucket + "/east", AccessKey: keys.AccessKeyID,
			SecretKey: keys.SecretAccessKey, SessionToken: keys.SessionToken})
		require.NoError(t, err)
		b, key := bucket.New(end, bucket.Config{Patience: time.Second}), rand.Text()
		tag, err := b.PutNew(ctx, key, bucket.Bytes([]byte("first")))
		require.NoError(t, err)
		_, err = b.Replace(ctx, key, tag, []byte("second"))
		require.NoError(t, err)

		p, _ := bucket.CheckProtection(ctx, end)
		require.Equal(t, c.state, p.State, "%s: %v", c.bucket, p)
		require.Regexp(t, c.detail, p.Detail, c.bucket)
		content, _, err := b.GetAll(ctx, key, 100)
		require.NoError(t, err, "the check must destroy only its own object")
		require.Equal(t, "second", string(content))
		require.NoError(t, b.Delete(ctx, key))
	}
}
