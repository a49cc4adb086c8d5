//go:build tiering

package e2e

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/e2e/cluster/binaries"
	"github.com/remora-storage/remora/e2e/gateway"
)

// The tests in this file are benchmarks, which `make bench-tiering` runs.

func startGateway(t *testing.T) *url.URL {
	needRoot(t)
	program, err := binaries.Bucket(t.Context(), os.Stderr)
	require.NoError(t, err)
	g, err := gateway.Start(t.Context(), gateway.Config{Dir: tempDir(t), Bucket: "volumes"}, program)
	require.NoError(t, err)
	t.Cleanup(g.Close)
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", g.Credentials)
	u, err := url.Parse(g.URL)
	require.NoError(t, err)
	return u
}

// slowLink simulates a link to the bucket with 1 Gbit/s of bandwidth and 10 ms of latency. It also
// counts requests.
type slowLink struct {
	puts, gets, lists atomic.Int64

	mu   sync.Mutex
	free time.Time
}

func (l *slowLink) carry(n int) {
	l.mu.Lock()
	if idle := time.Now().Add(-5 * time.Millisecond); l.free.Before(idle) {
		l.free = idle
	}
	l.free = l.free.Add(time.Duration(8 * n))
	wait := time.Until(l.free)
	l.mu.Unlock()
	time.Sleep(wait)
}

type slowBody struct {
	io.ReadCloser
	link *slowLink
}

func (b slowBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.link.carry(n)
	return n, err
}

func (l *slowLink) before(t *testing.T, host string) string {
	server := httptest.NewServer(&httputil.ReverseProxy{Transport: &http.Transport{MaxIdleConnsPerHost: 16},
		Rewrite: func(r *httputil.ProxyRequest) {
			time.Sleep(10 * time.Millisecond)
			switch r.Out.URL.Scheme, r.Out.URL.Host = "http", host; {
			case r.Out.Body != nil:
				l.puts.Add(1)
				r.Out.Body = slowBody{r.Out.Body, l}
			case r.In.URL.Query().Has("list-type"):
				l.lists.Add(1)
			case r.In.Method == http.MethodGet && strings.Contains(r.In.URL.Path, "/pack/"):
				l.gets.Add(1)
			}
		},
		ModifyResponse: func(r *http.Response) error { r.Body = slowBody{r.Body, l}; return nil }})
	t.Cleanup(server.Close)
	return server.Listener.Addr().String()
}

// bareClient is plain minio-go. It stores incompressible data in objects of 16 MiB, like packs.
type bareClient struct {
	t      *testing.T
	core   *minio.Core
	object []byte
}

func newBareClient(t *testing.T, host string) *bareClient {
	core, err := minio.NewCore(host, &minio.Options{Creds: credentials.NewFileAWSCredentials("", ""), Region: "us-east-1"})
	require.NoError(t, err)
	c := &bareClient{t, core, make([]byte, 16<<20)}
	_, _ = rand.Read(c.object)
	return c
}

func (c *bareClient) put(mebibytes int) {
	for n := range (mebibytes + 15) / 16 {
		_, err := c.core.PutObject(c.t.Context(), "volumes", fmt.Sprint(n), bytes.NewReader(c.object), 16<<20, "", "",
			minio.PutObjectOptions{DisableContentSha256: true})
		require.NoError(c.t, err)
	}
}

// get downloads and discards n bytes of one object. at is an offset in the data of put.
func (c *bareClient) get(at, n int64) error {
	var o minio.GetObjectOptions
	_ = o.SetRange(at%(16<<20), at%(16<<20)+n-1) // the range is always valid
	body, _, _, err := c.core.GetObject(c.t.Context(), "volumes", fmt.Sprint(at>>24), o)
	if err == nil {
		defer body.Close()
		_, err = io.Copy(io.Discard, body)
	}
	return err
}

func medianTime(n int, work func(i int)) time.Duration {
	took := make([]time.Duration, n)
	for i := range took {
		start := time.Now()
		work(i)
		took[i] = time.Since(start)
	}
	slices.Sort(took)
	return took[n/2].Round(10 * time.Microsecond)
}

// TestTieringBesideMinio compares Remora's transfer speed with that of plain minio-go, using
// incompressible data and the same number of concurrent requests.
func TestTieringBesideMinio(t *testing.T) {
	t.Run("loopback", func(t *testing.T) { besideMinio(t, startGateway(t).Host, nil) })
	t.Run("1Gbit", func(t *testing.T) {
		link := &slowLink{}
		besideMinio(t, link.before(t, startGateway(t).Host), link)
	})
}

func besideMinio(t *testing.T, host string, link *slowLink) {
	const size, samples = 512, 19 // size is in MiB; samples counts reads
	bare := newBareClient(t, host)
	compare := func(what string, n int, ours, theirs func(int)) {
		counted := ""
		if link != nil {
			link.puts.Store(0)
			link.gets.Store(0)
		}
		a := medianTime(n, ours)
		if link != nil {
			counted = fmt.Sprintf("; %d PUTs, %d GETs of packs, %d LISTs", link.puts.Load(), link.gets.Load(), link.lists.Load())
		}
		b := medianTime(n, theirs)
		t.Logf("%s: Remora %v, minio-go %v: %.2f of its speed%s", what, a, b, b.Seconds()/a.Seconds(), counted)
	}
	bucket, block := "--bucket=http://"+host+"/volumes", make([]byte, 4096)
	i := start(t, filepath.Join(tempDir(t), "dev"), withClass("{}"), bucket)
	i.inVolume(fmt.Sprint("dd if=/dev/urandom of=file bs=1M conv=fsync count=", size))
	compare(fmt.Sprint("upload of ", size, " MiB"), 1,
		func(int) { require.Contains(t, i.commandOutput("snapshot", "create", "data-db-0"), "@1") },
		func(int) { bare.put(size) })
	i.stop()
	i = start(t, i.dir, withClass("{evictAbove: 192Mi}"), bucket)
	i.waitForArenaSize(170)
	fd, err := unix.Open(filepath.Join(i.mount("db-0"), "file"), unix.O_DIRECT|unix.O_CLOEXEC, 0)
	require.NoError(t, err)
	compare(fmt.Sprint("cold 4 KiB, median of ", samples), samples,
		func(n int) { _, err := unix.Pread(fd, block, int64(n)*17<<20); require.NoError(t, err) },
		func(n int) { require.NoError(t, bare.get(int64(n)*17<<20, 4096)) })
	require.NoError(t, unix.Close(fd))
	i.stop()
}

// TestTieringMount measures a lazy restore of 10 GiB in 10,240 files. The files contain zeros,
// which are stored like any other content.
func TestTieringMount(t *testing.T) {
	bucket := "--bucket=" + startGateway(t).String()
	i := start(t, filepath.Join(tempDir(t), "dev"), withClass("{}"), bucket)
	i.inVolume(`perl -e '$b = "\0" x 2**20; for (1 .. 10240) { open F, ">$_" or die; syswrite F, $b or die }'`)
	require.Contains(t, i.commandOutput("snapshot", "create", "data-db-0"), "10240.0 MiB")
	i.stop()
	begin := time.Now()
	dir := i.restoreLazily(bucket)
	restored := time.Since(begin)
	i = start(t, dir, withClass("{}"), bucket)
	i.inVolume("cmp -n 4096 5000 /dev/zero")
	t.Logf("restore --lazy: %v; with the start of remora dev and a first read: %v", restored, time.Since(begin))
	i.stop()
}
