//go:build stores

package e2e

import (
	"crypto/rand"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/container"

	"github.com/remora-storage/remora/tiering/bucket/azure"
	"github.com/remora-storage/remora/tiering/bucket/connect"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/e2e/cluster/binaries"
	"github.com/remora-storage/remora/internal/buckettest"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/bucket/emulated"
)

// TestStores runs the conformance suite and the life of a volume against real servers on loopback.
func TestStores(t *testing.T) {
	needRoot(t)
	for name, serve := range map[string]func(*store){"versitygw": (*store).versitygw, "minio": (*store).minio,
		"seaweedfs": (*store).seaweedFS, "garage": (*store).garage, "rclone": (*store).rclone, "ceph": (*store).ceph,
		"azurite": (*store).azurite} {
		t.Run(name, func(t *testing.T) {
			// Garage prescribes the form of the keys.
			s := &store{t: t, dir: tempDir(t), access: fmt.Sprintf("GK%x", rand.Text()[:12]),
				secret: fmt.Sprintf("%x", (rand.Text() + rand.Text())[:32])}
			s.port = s.freePort()
			serve(s)
			url, end := s.open()
			t.Log("conditions are emulated:", end.Emulates())
			t.Run("conformance", func(t *testing.T) { s.deviations.Run(t, end) })
			t.Run("volume", func(t *testing.T) {
				t.Setenv("AWS_ACCESS_KEY_ID", s.access)
				t.Setenv("AWS_SECRET_ACCESS_KEY", s.secret)
				t.Setenv(azure.KeyVariable, s.secret)
				snapshotEvictCollectRestore(t, &localBucket{flag: "--bucket=" + url})
			})
		})
	}
}

func snapshotEvictCollectRestore(t *testing.T, b *localBucket) {
	i := start(t, filepath.Join(tempDir(t), "dev"), smallWithClass("{replicas: 3, evictAbove: 16Mi}"), b.flag)
	i.inVolume(fmt.Sprintf(overwriteFile, 16))
	i.mustRun("snapshot", "create", "data-db-0", "--name", "old", "--dir", i.dir)
	want := i.inVolume(fmt.Sprintf(overwriteFile, 384))
	i.waitForArenaSize(17)
	i.mustRun("snapshot", "create", "data-db-0", "--name", "new", "--dir", i.dir)
	i.mustRun("snapshot", "delete", "data-db-0@old", "--dir", i.dir)
	collected := i.mustRun("bucket", "gc", "data-db-0", "--now", "--dir", i.dir)
	require.Regexp(t, `\b[1-9]\d* object`, collected)
	i.mustRun("bucket", "verify", "data-db-0", "--dir", i.dir)
	_, inBucket := i.contentBytes()
	require.Positive(t, inBucket)
	require.Equal(t, want, i.inVolume(readFile))
	i.stop()
	there := start(t, i.restoreElsewhere(b, "data-db-0@new"), smallWithClass("{}"), b.flag)
	require.Equal(t, want, there.inVolume(readFile))
	there.stop()
}

// store is an object store that runs until its test ends.
type store struct {
	t                    *testing.T
	dir                  string
	port, access, secret string
	env                  []string
	deviations           buckettest.Deviations
	url                  string // of the bucket, if the server has no S3 API to create it
}

func loopback(port string) string { return "127.0.0.1:" + port }

func (s *store) freePort() string {
	l, err := net.Listen("tcp", loopback("0"))
	require.NoError(s.t, err)
	defer l.Close()
	return strings.TrimPrefix(l.Addr().String(), loopback(""))
}

func (s *store) command(program string, args ...string) *exec.Cmd {
	path, err := exec.LookPath(program)
	require.NoError(s.t, err, "install %s in PATH, or select other servers with RUN='-run TestStores/NAME'", program)
	cmd := exec.Command(path, args...)
	cmd.Dir, cmd.Env = s.dir, append(s.env, "HOME="+s.dir, "AWS_EC2_METADATA_DISABLED=true")
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return cmd
}

func (s *store) start(program string, args ...string) {
	log, err := os.Create(filepath.Join(s.dir, filepath.Base(program)+".log"))
	require.NoError(s.t, err)
	defer log.Close()
	cmd := s.command(program, args...)
	cmd.Stdout, cmd.Stderr = log, log
	require.NoError(s.t, cmd.Start())
	s.t.Cleanup(func() {
		_, _ = cmd.Process.Kill(), cmd.Wait() // the server may have exited already
		if text, err := os.ReadFile(log.Name()); err == nil && s.t.Failed() {
			s.t.Logf("end of the log of %s:\n%s", program, text[max(0, len(text)-2000):])
		}
	})
}

// run repeats an administrative command until the server is ready for it, and returns its output.
func (s *store) run(program string, args ...string) (out []byte) {
	require.EventuallyWithT(s.t, func(t *assert.CollectT) {
		var err error
		out, err = s.command(program, args...).Output()
		require.NoError(t, err, "%s %v", program, args)
	}, time.Minute, 100*time.Millisecond)
	return out
}

func (s *store) mkdir(name string) string {
	require.NoError(s.t, os.Mkdir(filepath.Join(s.dir, name), 0o700))
	return filepath.Join(s.dir, name)
}

func (s *store) write(name, format string, args ...any) string {
	require.NoError(s.t, os.WriteFile(filepath.Join(s.dir, name), fmt.Appendf(nil, format, args...), 0o600))
	return filepath.Join(s.dir, name)
}

// open waits until the server has a bucket that passes the check.
func (s *store) open() (url string, end *emulated.Endpoint) {
	if url = s.url; url == "" {
		url = s.createBucket()
	}
	raw, err := connect.Open(connect.Config{URL: url, AccessKey: s.access, SecretKey: s.secret, AzureKey: s.secret})
	require.NoError(s.t, err)
	end = emulated.New(raw)
	require.NoError(s.t, bucket.New(end, bucket.Config{}).Check(s.t.Context()))
	return url, end
}

func (s *store) createBucket() (url string) {
	client, err := minio.New(loopback(s.port), &minio.Options{Region: "us-east-1", MaxRetries: 1,
		Creds: credentials.NewStaticV4(s.access, s.secret, "")})
	require.NoError(s.t, err)
	require.EventuallyWithT(s.t, func(t *assert.CollectT) {
		require.NoError(t, client.MakeBucket(s.t.Context(), "volumes", minio.MakeBucketOptions{}))
	}, time.Minute, 100*time.Millisecond)
	return "http://" + loopback(s.port) + "/volumes"
}

// azurite starts Microsoft's emulator of Azure Blob Storage. The secret is also valid base64.
func (s *store) azurite() {
	s.env = []string{"PATH=" + os.Getenv("PATH"), "AZURITE_ACCOUNTS=remora:" + s.secret}
	s.start("azurite-blob", "--blobHost=127.0.0.1", "--blobPort="+s.port, "--location="+s.mkdir("objects"), "--silent",
		"--disableTelemetry", "--skipApiVersionCheck")
	service := "http://" + loopback(s.port) + "/remora"
	key, err := container.NewSharedKeyCredential("remora", s.secret)
	require.NoError(s.t, err)
	client, err := container.NewClientWithSharedKeyCredential(service+"/volumes", key, nil)
	require.NoError(s.t, err)
	require.EventuallyWithT(s.t, func(t *assert.CollectT) {
		_, err := client.Create(s.t.Context(), nil)
		require.NoError(t, err)
	}, time.Minute, 100*time.Millisecond)
	s.url = "azure://remora/volumes/prefix?endpoint=" + service
}

func (s *store) versitygw() {
	program, err := binaries.Bucket(s.t.Context(), os.Stderr)
	require.NoError(s.t, err)
	s.env = []string{"ROOT_ACCESS_KEY_ID=" + s.access, "ROOT_SECRET_ACCESS_KEY=" + s.secret}
	s.start(program, "--port", loopback(s.port), "--quiet", "--keep-alive", "posix", "--sidecar", s.mkdir("attributes"),
		s.mkdir("objects"))
}

func (s *store) minio() {
	s.deviations.CreatesOnIfMatch = true
	s.env = []string{"MINIO_ROOT_USER=" + s.access, "MINIO_ROOT_PASSWORD=" + s.secret, "MINIO_UPDATE=off",
		"MINIO_BROWSER=off", "MINIO_CALLHOME_ENABLE=off"}
	s.start("minio", "server", "--quiet", "--address", loopback(s.port), s.mkdir("objects"))
}

func (s *store) seaweedFS() {
	s.deviations.IgnoresChecksum = true
	config := s.write("s3.json", `{"identities": [{"name": "remora", "actions": ["Admin"],
		"credentials": [{"accessKey": %q, "secretKey": %q}]}]}`, s.access, s.secret)
	args := []string{"server", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-dir=" + s.mkdir("objects"),
		"-master.telemetry=false", "-master.volumeSizeLimitMB=256", "-volume.max=32", "-s3", "-s3.config=" + config,
		"-s3.port=" + s.port, "-s3.port.iceberg=0", "-s3.localSocket=s3.sock", "-filer.localSocket=filer.sock"}
	for _, flag := range []string{"master.port", "master.port.grpc", "volume.port", "volume.port.grpc", "filer.port",
		"filer.port.grpc", "s3.port.grpc"} {
		args = append(args, "-"+flag+"="+s.freePort())
	}
	s.start("weed", args...)
}

func (s *store) garage() {
	s.env = []string{"GARAGE_CONFIG_FILE=" + s.write("garage.toml", `metadata_dir = %q
data_dir = %q
db_engine = "sqlite"
replication_factor = 1
rpc_bind_addr = %[3]q
rpc_public_addr = %[3]q
rpc_secret = %q
[s3_api]
s3_region = "us-east-1"
api_bind_addr = %q
`, s.mkdir("metadata"), s.mkdir("objects"), loopback(s.freePort()), s.secret, loopback(s.port))}
	s.start("garage", "server")
	node, _, _ := strings.Cut(string(s.run("garage", "node", "id", "--quiet")), "@")
	s.run("garage", "layout", "assign", "--zone", "local", "--capacity", "1G", node)
	s.run("garage", "layout", "apply", "--version", "1")
	s.run("garage", "key", "import", "--yes", s.access, s.secret)
	s.run("garage", "key", "allow", "--create-bucket", s.access)
}

func (s *store) rclone() {
	s.deviations.IgnoresChecksum = true
	s.start("rclone", "serve", "s3", "--addr", loopback(s.port), "--auth-key", s.access+","+s.secret, s.mkdir("objects"))
}

// ceph starts a monitor, one in-memory OSD and a gateway, without authentication between them.
func (s *store) ceph() {
	s.deviations.IgnoresChecksum = true
	const id = "5f0c1d52-7a34-4b6e-9d11-3c8e2a4f6b70"
	monitor := "[v2:" + loopback(s.freePort()) + "]"
	s.env = []string{"PATH=/usr/bin:/bin", "CEPH_CONF=" + s.write("ceph.conf", `[global]
fsid = %s
mon host = %s
auth cluster required = none
auth service required = none
auth client required = none
ms mon client mode = crc
run dir = %[3]s
crash dir = %[3]s
admin socket =
log to file = false
mon cluster log to file = false
mon data = %s
mon data avail crit = 1
osd data = %s
osd objectstore = memstore
osd pool default size = 1
osd pool default pg num = 1
osd crush chooseleaf type = 0
rgw data = %[3]s
rgw frontends = beast endpoint=%[6]s
[osd]
public addr = 127.0.0.1
cluster addr = 127.0.0.1
`, id, monitor, s.dir, s.mkdir("monitor"), s.mkdir("osd"), loopback(s.port))}
	s.run("monmaptool", "--create", "--fsid", id, "--addv", "a", monitor, "monmap")
	s.run("ceph-mon", "--mkfs", "-i", "a", "--monmap", "monmap")
	s.start("ceph-mon", "-d", "-i", "a")
	s.run("ceph", "osd", "create")
	s.run("ceph-osd", "--mkfs", "-i", "0")
	s.start("ceph-osd", "-d", "-i", "0")
	s.run("radosgw-admin", "user", "create", "--uid=remora", "--display-name=remora", "--access-key="+s.access,
		"--secret-key="+s.secret)
	s.start("radosgw", "-d")
}
