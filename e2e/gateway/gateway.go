// Package gateway runs an S3 bucket on this machine, for tests and `make dev`: versitygw, as a program of its own. e2e/cluster/binaries
// builds it.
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
)

// Config says what is served.
type Config struct {
	Dir    string // made if missing
	Bucket string // its name

	Certificate, Key string // files; with them it speaks TLS
	Versions         string // folder for what is replaced in buckets that keep it; "" is none
}

// Gateway is a bucket that is served between Serve and Close.
type Gateway struct {
	URL         string // of the bucket
	Credentials string // file with the credentials that it accepts, in the form of ~/.aws/credentials

	cfg            Config
	address        string
	reserved       *os.File // a socket with that address
	access, secret string
	cmd            *exec.Cmd
	exited         chan struct{} // closed when the process has ended
	stderr         bytes.Buffer  // read when it has ended
}

// Start serves a bucket, and returns when it answers.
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

// New makes the bucket, if it is not there. Its URL and its credentials are those of the last time, unless the port is taken.
func New(cfg Config) (*Gateway, error) {
	if err := os.MkdirAll(filepath.Dir(filepath.Clean(cfg.Dir)), 0o755); err != nil { // mounts may be there, too
		return nil, err
	}
	for _, dir := range []string{filepath.Join(cfg.Dir, "objects", cfg.Bucket), filepath.Join(cfg.Dir, "attributes")} {
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return nil, err
		}
	}
	g := &Gateway{cfg: cfg, Credentials: filepath.Join(cfg.Dir, "credentials")}
	if err := g.chooseAddress(); err != nil {
		return nil, err
	}
	scheme := "http"
	if cfg.Certificate != "" {
		scheme = "https"
	}
	g.URL = scheme + "://" + g.address + "/" + cfg.Bucket
	return g, g.readCredentials()
}

// chooseAddress finds a port of this machine that nobody has, and keeps it until Serve, which may come after
// minutes. The socket does not listen: so the program may, and the kernel gives the port to nobody else.
func (g *Gateway) chooseAddress() error {
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	g.reserved = os.NewFile(uintptr(fd), "reserved gateway port")
	if err := syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1); err != nil {
		return err
	}
	file := filepath.Join(g.cfg.Dir, "address")
	address := &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}
	if last, err := os.ReadFile(file); err == nil {
		_, _ = fmt.Sscanf(string(last), "127.0.0.1:%d", &address.Port) // else any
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

// readCredentials makes them with the first start.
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

// Serve starts the program, which binaries.Bucket returns, and returns when it answers. It ends with this process, or by Close.
func (g *Gateway) Serve(ctx context.Context, program string) error {
	defer g.reserved.Close()
	healthy := "/" + rand.Text()
	args := []string{"--port", g.address, "--health", healthy, "--quiet", "--keep-alive", "--disable-acl"}
	if g.cfg.Certificate != "" {
		args = append(args, "--cert", g.cfg.Certificate, "--key", g.cfg.Key)
	}
	args = append(args, "posix", "--sidecar", filepath.Join(g.cfg.Dir, "attributes")) // not every file system has extended attributes
	if g.cfg.Versions != "" {
		args = append(args, "--versioning-dir", g.cfg.Versions)
	}
	g.cmd = exec.Command(program, append(args, filepath.Join(g.cfg.Dir, "objects"))...)
	g.cmd.Env = []string{"ROOT_ACCESS_KEY_ID=" + g.access, "ROOT_SECRET_ACCESS_KEY=" + g.secret}
	g.cmd.Stdout, g.cmd.Stderr = io.Discard, &g.stderr
	g.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL} // Ctrl-C is for who uses it: they may still write
	g.exited = make(chan struct{})
	started := make(chan error)
	go func() {
		runtime.LockOSThread() // the kernel ends it with the thread that started it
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
	if err := g.waitHealthy(ctx, healthy); err != nil {
		g.Close()
		return fmt.Errorf("versitygw at %s: %w: %s", g.address, err, bytes.TrimSpace(g.stderr.Bytes()))
	}
	return nil
}

// answers waits until this process, and no other, answers at the address: only this one knows the path.
func (g *Gateway) waitHealthy(ctx context.Context, path string) error {
	client := http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{
		DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, // the certificate is for its users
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

// Close ends the gateway.
func (g *Gateway) Close() {
	_ = g.cmd.Process.Signal(syscall.SIGTERM) // fails if it has ended
	select {
	case <-g.exited:
	case <-time.After(10 * time.Second):
		_ = g.cmd.Process.Kill()
		<-g.exited
	}
}
