//go:build kube

package kube

import (
	"crypto/rand"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/lifecycle"
	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/e2e/internal/procedure"
)

// TestWipedBucket follows docs/backup/bucket-recovery.md. With the cluster's credentials, it
// overwrites or deletes every object of a versioned bucket. PostgreSQL with cold data must then
// return in a second cluster, from only the bucket and the recovery key, and also in the first.
func TestWipedBucket(t *testing.T) {
	const settings = "evictAbove: 32Mi, ship: 2s,"
	first := newLocalSpace(t)
	b := first.startMinIO()
	u, server := newOperator(first), strings.TrimSuffix(b.url, "/volumes")
	u.examples = append(u.examples, "https://HOST", server, "shop", first.name)
	u.env = append(u.env, "AWS_ACCESS_KEY_ID="+b.access, "AWS_SECRET_ACCESS_KEY="+b.secret, "AWS_CA_BUNDLE=",
		"RCLONE_CONFIG="+filepath.Join(u.dir, "rclone.conf"))
	rclone := filepath.Dir(first.condaProgram("rclone", "rclone")) // Debian's is older than the manual requires
	for i, variable := range u.env {
		if path, ok := strings.CutPrefix(variable, "PATH="); ok {
			u.env[i] = "PATH=" + rclone + ":" + path
		}
	}
	require.NoError(t, os.Symlink(b.keyFile, filepath.Join(u.dir, "recovery.key")))
	u.step("Protect a bucket", "config create").run()
	u.step("Protect a bucket", "versioning").run()
	require.NoError(t, b.client(t, "").SetBucketLifecycle(t.Context(), "volumes", &lifecycle.Configuration{
		Rules: []lifecycle.Rule{{ID: "month", Status: "Enabled",
			NoncurrentVersionExpiration: lifecycle.NoncurrentVersionExpiration{NoncurrentDays: 30}}}}))
	restricted, token := b.restricted(t)
	first.systemSecret(first.name, "--from-literal=AWS_ACCESS_KEY_ID="+restricted.access,
		"--from-literal=AWS_SECRET_ACCESS_KEY="+restricted.secret, "--from-literal=AWS_SESSION_TOKEN="+token)
	first.class(first.name, fmt.Sprintf(`{replicas: 3, %s bucket: {url: %q, secret: %s, recoveryKey: %s}}`,
		settings, b.url, first.name, b.public))
	first.until("doctor to report the protection", func() bool {
		out, _ := u.step("Check the protection", "doctor").try()
		return strings.Contains(out, "class "+first.name+": the bucket is protected: the credentials cannot destroy the last 30 day")
	})

	manifest := statefulSet("pg", 1, postgresServer())
	first.applyBacked(manifest, first.name, "")
	p := first.ready("pg-0")
	first.initPostgres(p)
	first.postgres(p, "pgbench", "-i", "-q", "-s5")
	first.postgres(p, "psql", "-c", "checkpoint")
	first.awaitCold("pg-0", first.tierOf("pg-0").Used/2)
	rows := strings.Fields(first.postgres(p, "psql", "-qAtc",
		"insert into acknowledged select from generate_series(1, 100) returning n"))
	first.waitForShippedLog("pg-0", time.Now())
	t.Logf("FIGURE %d of %d MiB are only in the bucket", first.tierOf("pg-0").InBucket/mebibyte, first.tierOf("pg-0").Used/mebibyte)
	// The log is shipped before and after this time.
	first.postgres(p, "pgbench", "-n", "-c2", "-T2")
	underLoad := time.Now()
	first.postgres(p, "pgbench", "-n", "-c2", "-T2")
	first.kubectl("scale", "statefulset/pg", "--replicas=0")
	first.kubectl("wait", "--for=delete", "pod/pg-0", "--timeout=2m")
	beforeDamage := time.Now()
	t.Logf("FIGURE overwrote or deleted all %d objects", wipe(t, restricted.client(t, token)))
	require.Error(t, b.try(t, first.name, "key", "recover", b.keyFile, "--dir", t.TempDir()))

	require.Contains(t, u.step("Recover the bucket", "lsl").run(), "/pack/")
	names := u.examples
	recoverTo := func(bucket string, at time.Time) {
		require.NoError(t, os.RemoveAll(filepath.Join(u.dir, "rescue")))
		u.examples = append(names, "recovered", bucket, "2026-03-01T14:05:00Z", at.UTC().Format(time.RFC3339Nano))
		u.step("Recover the bucket", "rclone copy").run()
		u.step("Recover the bucket", "key recover").run()
		u.step("Recover the bucket", "bucket verify").run()
	}
	recoverTo("recovered", underLoad)
	recoverTo("latest", beforeDamage)
	u.step("Keep the old cluster", "rclone delete").run()
	u.step("Keep the old cluster", "rclone copy").run()
	u.step("Keep the old cluster", "bucket repair").run()
	first.kubectl("scale", "statefulset/pg", "--replicas=1")
	first.requireDatabase(rows)
	first.mustRemora("snapshot", "create", "repaired", "-l", "app=pg")
	b.run(t, first.name, "bucket", "verify", first.name+".data-pg-0", "--key", onlyMatch(t, u.dir, "rescue/keys/*/*.key"))
	first.kubectl("delete", "statefulset/pg", "--cascade=foreground")

	second := &space{t: t, k: startSecondCluster(t), name: first.name}
	second.createNamespace()
	second.backedClass(&backup{url: server + "/recovered", access: b.access, secret: b.secret, public: b.public}, settings)
	u.env = append(u.env, "KUBECONFIG="+second.k.config)
	u.step("Recover the bucket", "create secret").run()
	second.applyBacked(manifest, second.name, "@latest")
	second.requireDatabase(rows)
	second.waitForClassEvent("BucketUnprotected", "versioning is off")
	out, _ := u.step("Check the protection", "doctor").try()
	require.Contains(t, out, "the bucket is unprotected: versioning is off")
}

func onlyMatch(t *testing.T, dir, pattern string) string {
	matches, err := filepath.Glob(filepath.Join(dir, pattern))
	require.NoError(t, err)
	require.Len(t, matches, 1)
	return matches[0]
}

// requireDatabase waits for PostgreSQL in pg-0, and checks its rows and indexes.
func (s *space) requireDatabase(rows []string) {
	s.t.Helper()
	s.until("PostgreSQL", func() bool { p := s.pod("pg-0"); return p != nil && p.Status.PodIP != "" && s.commits(p) })
	s.requireCommits(s.pod("pg-0"), rows)
}

func (s *space) waitForClassEvent(reason, text string) {
	s.t.Helper()
	s.until("event "+reason+": "+text, func() bool {
		return strings.Contains(s.kubectl("get", "events", "-A", "--field-selector",
			"involvedObject.name="+s.name+",reason="+reason), text)
	})
}

// startMinIO starts a server with the empty bucket "volumes". Unlike versitygw, MinIO has lifecycle rules,
// and reports when an old version was written.
func (s *space) startMinIO() *backup {
	t, dir := s.t, s.t.TempDir()
	l, err := net.Listen("tcp", net.JoinHostPort(here.bridgeAddress(), "0"))
	require.NoError(t, err)
	require.NoError(t, l.Close())
	b := &backup{url: "http://" + l.Addr().String() + "/volumes", access: "administrator", secret: rand.Text(),
		keyFile: filepath.Join(dir, "recovery.key")}
	server := exec.Command(s.program("minio", "minio-server"), "server", "--quiet", "--address", l.Addr().String(),
		"--certs-dir", filepath.Join(dir, "certs"), filepath.Join(dir, "objects"))
	server.Env = []string{"MINIO_ROOT_USER=" + b.access, "MINIO_ROOT_PASSWORD=" + b.secret, "MINIO_UPDATE=off",
		"MINIO_BROWSER=off", "MINIO_CALLHOME_ENABLE=off", "HOME=" + dir}
	require.NoError(t, server.Start())
	t.Cleanup(func() { _, _ = server.Process.Kill(), server.Wait() })
	s.until("MinIO", func() bool {
		return b.client(t, "").MakeBucket(t.Context(), "volumes", minio.MakeBucketOptions{ObjectLocking: true}) == nil
	})
	public, err := exec.Command(filepath.Join(here.root, "bin", "remora"), "key", "new", b.keyFile).Output()
	require.NoError(t, err)
	b.public = strings.TrimSpace(string(public))
	return b
}

func (b *backup) client(t *testing.T, token string) *minio.Client {
	client, err := minio.New(strings.TrimSuffix(strings.TrimPrefix(b.url, "http://"), "/volumes"),
		&minio.Options{Creds: credentials.NewStaticV4(b.access, b.secret, token), Region: "us-east-1"})
	require.NoError(t, err)
	return client
}

// restricted returns the bucket with temporary credentials that have only the policy of the manual.
func (b *backup) restricted(t *testing.T) (_ *backup, token string) {
	policy, err := procedure.MinIOPolicy(here.root)
	require.NoError(t, err)
	issuer, err := credentials.NewSTSAssumeRole(strings.TrimSuffix(b.url, "/volumes"), credentials.STSAssumeRoleOptions{
		AccessKey: b.access, SecretKey: b.secret,
		Policy: strings.NewReplacer("BUCKET/PREFIX", "volumes", "BUCKET", "volumes").Replace(policy)})
	require.NoError(t, err)
	keys, err := issuer.GetWithContext(nil)
	require.NoError(t, err)
	return &backup{url: b.url, access: keys.AccessKeyID, secret: keys.SecretAccessKey}, keys.SessionToken
}

// wipe overwrites every second object with random bytes of the same size, and deletes the others. The
// server must refuse to delete their versions. wipe returns the number of objects.
func wipe(t *testing.T, client *minio.Client) int {
	ctx := t.Context()
	var all []minio.ObjectInfo
	for o := range client.ListObjectsIter(ctx, "volumes", minio.ListObjectsOptions{Recursive: true}) {
		require.NoError(t, o.Err)
		all = append(all, o)
	}
	for i, o := range all {
		current, err := client.StatObject(ctx, "volumes", o.Key, minio.StatObjectOptions{})
		require.NoError(t, err, o.Key)
		if i%2 == 0 {
			_, err = client.PutObject(ctx, "volumes", o.Key, io.LimitReader(rand.Reader, o.Size), o.Size,
				minio.PutObjectOptions{DisableMultipart: true})
		} else {
			err = client.RemoveObject(ctx, "volumes", o.Key, minio.RemoveObjectOptions{})
		}
		require.NoError(t, err, o.Key)
		err = client.RemoveObject(ctx, "volumes", o.Key, minio.RemoveObjectOptions{VersionID: current.VersionID})
		require.Equal(t, "AccessDenied", minio.ToErrorResponse(err).Code, o.Key)
	}
	return len(all)
}
