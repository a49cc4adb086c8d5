// Package gateway runs a local S3 server with one bucket, for tests and `make dev`. The server is
// either Remora's own, which runs in this process, or versitygw, which supports other S3 clients too.
// versitygw runs as a child process and is built by e2e/cluster/binaries.
package gateway

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"time"

	"github.com/remora-storage/remora/tiering/bucket/dir"
)

// addressFile is the file in Config.Dir that holds the address of the latest server.
const addressFile = "address"

// Config configures a Gateway.
type Config struct {
	Dir    string // data directory, created if missing
	Bucket string // name of the bucket
	// PreferOwn selects Remora's own server for a new directory. That server ignores the fields below.
	// An existing directory always keeps its server.
	PreferOwn bool

	Certificate, Key string // paths of PEM files; if set, the server uses TLS
	Versions         string // directory for old object versions; "" disables versioning
}

// Gateway is a local S3 server. It accepts requests between Serve and Close.
type Gateway struct {
	URL         string // URL of the bucket
	Credentials string // path of the credentials file, in the format of ~/.aws/credentials
	Own         bool   // the directory is for Remora's own server; see ServeOwn

	cfg            Config
	address        string
	reserved       *os.File // bound socket that reserves address until Serve
	access, secret string
	store          *dir.Store // set if this gateway runs Remora's own server
	stop           func()     // set once a server has started
	cmd            *exec.Cmd
	exited         chan struct{} // closed when the process has exited
	stderr         bytes.Buffer  // read only after the process has exited
}

// Start calls New and Serve. It returns when the server accepts requests.
func Start(ctx context.Context, cfg Config, program string) (*Gateway, error) {
	g, err := New(cfg)
	if err != nil {
		return nil, err
	}
	if err := g.Serve(ctx, program); err != nil {
		return nil, err
	}
	return g, nil
}

// New creates the bucket if it does not exist. The credentials are reused from the previous run in
// the same directory, and so is the URL unless its port is in use.
func New(cfg Config) (*Gateway, error) {
	// The parent directory must be accessible to all users, because it may also contain mounts.
	if err := os.MkdirAll(filepath.Dir(filepath.Clean(cfg.Dir)), 0o755); err != nil {
		return nil, err
	}
	g := &Gateway{cfg: cfg, Credentials: filepath.Join(cfg.Dir, "credentials"), Own: cfg.usesOwnServer()}
	dirs, open := []string{filepath.Join(versityDir, cfg.Bucket), "attributes"}, g.chooseAddress
	if g.Own {
		dirs, open = []string{ownDir}, g.openOwn
	}
	for _, name := range dirs {
		if err := os.MkdirAll(filepath.Join(cfg.Dir, name), 0o700); err != nil {
			return nil, err
		}
	}
	if err := open(); err != nil {
		return nil, err
	}
	scheme := "http"
	if cfg.Certificate != "" && !g.Own {
		scheme = "https"
	}
	g.URL = scheme + "://" + g.address + "/" + cfg.Bucket
	return g, g.readCredentials()
}

// chooseAddress finds a free local port and reserves it until Serve, which may be called minutes
// later. The socket is bound but does not listen, so the server can bind the same port while the
// kernel does not assign it to other sockets.
func (g *Gateway) chooseAddress() error {
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	g.reserved = os.NewFile(uintptr(fd), "reserved gateway port")
	if err := syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1); err != nil {
		return err
	}
	file := filepath.Join(g.cfg.Dir, addressFile)
	address := &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}
	if last, err := os.ReadFile(file); err == nil {
		// Reuse the previous port. If parsing fails, the port stays 0 and the kernel chooses one.
		_, _ = fmt.Sscanf(string(last), "127.0.0.1:%d", &address.Port)
	}
	if syscall.Bind(fd, address) != nil {
		address.Port = 0
		if err := syscall.Bind(fd, address); err != nil {
			return err
		}
	}
	bound, err := syscall.Getsockname(fd)
	if err != nil {
		return err
	}
	g.address = fmt.Sprint("127.0.0.1:", bound.(*syscall.SockaddrInet4).Port)
	return os.WriteFile(file, []byte(g.address), 0o600)
}

// readCredentials reads the credentials file, and generates the file on the first run.
func (g *Gateway) readCredentials() error {
	const form = "[default]\naws_access_key_id = %s\naws_secret_access_key = %s\n"
	text, err := os.ReadFile(g.Credentials)
	if errors.Is(err, os.ErrNotExist) {
		text = fmt.Appendf(nil, form, "remora", rand.Text())
		err = os.WriteFile(g.Credentials, text, 0o600)
	}
	if err != nil {
		return err
	}
	if _, err := fmt.Sscanf(string(text), form, &g.access, &g.secret); err != nil {
		return fmt.Errorf("parse %s: %w; remove the file to generate new credentials", g.Credentials, err)
	}
	return nil
}

// Serve starts the versitygw binary, whose path binaries.Bucket returns, and waits until it accepts
// requests. The server runs until Close is called or this process exits.
func (g *Gateway) Serve(ctx context.Context, program string) error {
	defer g.reserved.Close()
	healthy := "/" + rand.Text()
	args := []string{"--port", g.address, "--health", healthy, "--quiet", "--keep-alive", "--disable-acl"}
	if g.cfg.Certificate != "" {
		args = append(args, "--cert", g.cfg.Certificate, "--key", g.cfg.Key)
	}
	if g.cfg.Versions != "" { // see AddUser
		args = append(args, "--iam-dir", g.cfg.Dir)
	}
	// Store attributes in a directory, because not every file system supports extended attributes.
	args = append(args, "posix", "--sidecar", filepath.Join(g.cfg.Dir, "attributes"))
	if g.cfg.Versions != "" {
		args = append(args, "--versioning-dir", g.cfg.Versions)
	}
	g.cmd = exec.Command(program, append(args, filepath.Join(g.cfg.Dir, versityDir))...)
	g.cmd.Env = []string{"ROOT_ACCESS_KEY_ID=" + g.access, "ROOT_SECRET_ACCESS_KEY=" + g.secret}
	g.cmd.Stdout, g.cmd.Stderr = io.Discard, &g.stderr
	// Use a separate process group, so that Ctrl-C does not stop the server while its clients are
	// still writing.
	g.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	g.exited = make(chan struct{})
	started := make(chan error)
	go func() {
		runtime.LockOSThread() // Pdeathsig kills the server when this thread exits
		defer runtime.UnlockOSThread()
		defer close(g.exited)
		err := g.cmd.Start()
		started <- err
		if err == nil {
			_ = g.cmd.Wait()
		}
	}()
	if err := <-started; err != nil {
		return err
	}
	g.stop = g.terminate
	if err := g.waitHealthy(ctx, healthy); err != nil {
		g.Close()
		return fmt.Errorf("versitygw at %s: %w: %s", g.address, err, bytes.TrimSpace(g.stderr.Bytes()))
	}
	return nil
}

// waitHealthy polls the health endpoint until it succeeds. The path is random, so a different
// server on the same address cannot be mistaken for this one.
func (g *Gateway) waitHealthy(ctx context.Context, path string) error {
	client := http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{
		// The health check skips verification, because the certificate is meant for the bucket's
		// clients.
		DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true},
	}}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, strings.TrimSuffix(g.URL, "/"+g.cfg.Bucket)+path, nil)
	if err != nil {
		return err
	}
	for {
		response, err := client.Do(request)
		if err == nil {
			_ = response.Body.Close()
			if response.StatusCode == http.StatusOK {
				return nil
			}
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-g.exited:
			return errors.New("process exited before it was ready")
		case <-time.After(10 * time.Millisecond):
		}
	}
}

// Close stops the server and waits for it to exit.
func (g *Gateway) Close() { g.stop() }

// stopTimeout is how long requests may continue after Close is called.
const stopTimeout = 10 * time.Second

func (g *Gateway) terminate() {
	_ = g.cmd.Process.Signal(syscall.SIGTERM) // fails if the process has already exited
	select {
	case <-g.exited:
	case <-time.After(stopTimeout):
		_ = g.cmd.Process.Kill()
		<-g.exited
	}
}
