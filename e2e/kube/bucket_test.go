//go:build kube

package kube

import (
	"cmp"
	"context"
	"io"
	"io/fs"
	"log"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/time/rate"

	"github.com/remora-storage/remora/e2e/cluster/binaries"
	"github.com/remora-storage/remora/e2e/gateway"
)

// backup is a local S3 bucket that verifies request signatures, together with a recovery key.
type backup struct {
	url, access, secret, public, keyFile string
	unavailable                          atomic.Bool
	full                                 atomic.Bool                  // PUTs are refused until a pack is deleted
	packDelay                            atomic.Int64                 // a time.Duration that delays each pack download
	packBytes                            atomic.Int64                 // bytes downloaded from packs
	archived                             atomic.Bool                  // packs cannot be read, as after a lifecycle rule has archived them
	bandwidth                            atomic.Pointer[rate.Limiter] // of all pack downloads; nil means no limit
	intercept                            atomic.Pointer[func(w http.ResponseWriter, r *http.Request, next http.Handler)]
	dir                                  string
}

// limitRate limits the bytes per second that all pack downloads share. Zero removes the limit.
func (b *backup) limitRate(bytes int) {
	b.bandwidth.Store(either(bytes > 0, rate.NewLimiter(rate.Limit(bytes), limitedRead), nil))
}

const limitedRead = 32 << 10

// limitedBody is the response to a pack download.
type limitedBody struct {
	io.ReadCloser
	ctx context.Context
	of  *backup
}

func (l limitedBody) Read(p []byte) (int, error) {
	n, err := l.ReadCloser.Read(p[:min(len(p), limitedRead)])
	if limit := l.of.bandwidth.Load(); limit != nil {
		err = cmp.Or(limit.WaitN(l.ctx, n), err)
	}
	return n, err
}

func newBackup(t *testing.T) *backup {
	if !here.own {
		t.Skip("uses a local bucket, which needs the cluster of `make cluster`")
	}
	program, err := binaries.Bucket(t.Context(), os.Stderr)
	require.NoError(t, err)
	dir := t.TempDir()
	g, err := gateway.Start(context.WithoutCancel(t.Context()), gateway.Config{Dir: dir, Bucket: "volumes"}, program)
	require.NoError(t, err)
	t.Cleanup(g.Close)
	behind, err := url.Parse(strings.TrimSuffix(g.URL, "/volumes"))
	require.NoError(t, err)
	credentials, err := os.ReadFile(g.Credentials)
	require.NoError(t, err)
	values := regexp.MustCompile(`= *(\S+)`).FindAllStringSubmatch(string(credentials), 2)
	l, err := net.Listen("tcp", net.JoinHostPort(here.bridgeAddress(), "0"))
	require.NoError(t, err)
	b := &backup{url: "http://" + l.Addr().String() + "/volumes", access: values[0][1], secret: values[1][1],
		dir: dir, keyFile: filepath.Join(t.TempDir(), "recovery.key")}
	proxy := httputil.NewSingleHostReverseProxy(behind)
	proxy.ErrorLog = log.New(io.Discard, "", 0) // clients cancel requests
	proxy.ModifyResponse = func(r *http.Response) error {
		if readsPack(r.Request) {
			b.packBytes.Add(r.ContentLength)
			r.Body = limitedBody{r.Body, r.Request.Context(), b}
		}
		return nil
	}
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if readsPack(r) {
			time.Sleep(time.Duration(b.packDelay.Load()))
		}
		if r.Method == http.MethodDelete && strings.Contains(r.URL.Path, "/pack/") {
			b.full.Store(false)
		}
		if b.unavailable.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
		} else if r.Method == http.MethodPut && b.full.Load() {
			w.WriteHeader(http.StatusInsufficientStorage)
		} else if readsPack(r) && b.archived.Load() {
			w.WriteHeader(http.StatusForbidden)
			_, _ = w.Write([]byte("<Error><Code>InvalidObjectState</Code></Error>"))
		} else if intercept := b.intercept.Load(); intercept != nil {
			(*intercept)(w, r, proxy)
		} else {
			proxy.ServeHTTP(w, r)
		}
	})}
	go func() { _ = server.Serve(l) }()
	t.Cleanup(func() { _ = server.Close() })
	public, err := exec.Command(filepath.Join(here.root, "bin", "remora"), "key", "new", b.keyFile).Output()
	require.NoError(t, err)
	b.public = strings.TrimSpace(string(public))
	return b
}

// refuseExcept makes the server refuse all objects of tenants, except under the given prefixes.
func (b *backup) refuseExcept(prefixes ...string) {
	b.intercept.Store(new(func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		prefix, _, ofTenant := strings.Cut(strings.TrimPrefix(r.URL.Path, "/volumes/"), "/tenant/")
		if ofTenant && !slices.Contains(prefixes, prefix) {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		next.ServeHTTP(w, r)
	}))
}

func readsPack(r *http.Request) bool {
	return r.Method == http.MethodGet && strings.Contains(r.URL.Path, "/pack/")
}

// packs lists the files in which the server stores packs.
func (b *backup) packs(t *testing.T) (paths []string) {
	require.NoError(t, filepath.WalkDir(b.dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() && strings.Contains(path, "/pack/") {
			paths = append(paths, path)
		}
		return nil // objects are deleted concurrently
	}))
	return paths
}
