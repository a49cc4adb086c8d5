package apiserver

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/remora-storage/remora/e2e/cluster/binaries"
	"github.com/remora-storage/remora/e2e/cluster/pki"
)

// Server is a private API server for one test. It has no kubelets, controllers or service accounts.
// Pod Security and the other admission plugins work as in a full cluster. A deleted namespace stays
// Terminating, because no controller finalizes it.
type Server struct {
	URL string
	// Kubeconfig is the path of a kubeconfig with full permissions.
	Kubeconfig string
	// CA is the PEM certificate of the CA that signed the server's certificate.
	CA []byte
	// Kubectl is the path of kubectl, or "" if it is not in the cache. Start does not build it,
	// because that takes minutes.
	Kubectl string

	dir string
	ca  *pki.CA
}

// startTimeout limits one attempt to start the server. Startup takes 5 seconds on an idle machine.
const startTimeout = 3 * time.Minute

// Start starts etcd and kube-apiserver on free ports of 127.0.0.1, and stops them when the test
// ends. It builds them first if they are not cached, which takes minutes; `make test-long` builds
// them in advance. The args are additional arguments for kube-apiserver.
func Start(tb testing.TB, args ...string) *Server {
	tb.Helper()
	s, stop, err := Run(tb.Context(), tb.TempDir(), args...)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(stop)
	return s
}

// Run is like Start, for use outside a test, such as in TestMain. The caller owns dir and must call
// stop.
func Run(ctx context.Context, dir string, args ...string) (s *Server, stop func(), err error) {
	bin, err := binaries.Dir(ctx, os.Stderr, binaries.APIServer)
	if err != nil {
		return nil, nil, err
	}
	// Another process may take a free port before the server binds it. Retry with different ports.
	for try := range 5 {
		s, stop, err = run(ctx, bin, filepath.Join(dir, fmt.Sprint("apiserver-", try)), args)
		if err == nil || !strings.Contains(err.Error(), "address already in use") {
			break
		}
	}
	return s, stop, err
}

// KubeconfigFor writes a kubeconfig for a user in the given groups, and returns its path. RBAC
// determines the user's permissions.
func (s *Server) KubeconfigFor(user string, groups ...string) (string, error) {
	path := filepath.Join(s.dir, strings.NewReplacer("/", "_", ":", "_").Replace(user)+".kubeconfig")
	return path, s.ca.Kubeconfig(path, s.URL, user, groups...)
}

// Certificate issues a certificate signed by the server's CA, for example for a webhook on
// 127.0.0.1.
func (s *Server) Certificate(hosts ...string) (cert, key []byte, err error) {
	return s.ca.Issue("remora-test", nil, hosts...)
}

func run(ctx context.Context, bin, dir string, args []string) (*Server, func(), error) {
	ports, err := freePorts(3)
	if err != nil {
		return nil, nil, err
	}
	cfg := Config{Dir: dir, Host: "127.0.0.1", Port: ports[0], EtcdPort: ports[1], EtcdPeerPort: ports[2],
		Services: "10.252.0.0/16", FirstService: "10.252.0.1", Args: args}
	ca, err := cfg.Keys()
	if err != nil {
		return nil, nil, err
	}
	s := &Server{URL: cfg.URL(), Kubeconfig: filepath.Join(cfg.PKI(), "admin.kubeconfig"), CA: ca.PEM, dir: dir, ca: ca}
	if kubectl := filepath.Join(bin, "kubectl"); exists(kubectl) {
		s.Kubectl = kubectl
	}
	etcd, err := spawn(filepath.Join(bin, "etcd"), filepath.Join(dir, "etcd.log"), cfg.EtcdArgs())
	if err != nil {
		return nil, nil, err
	}
	server, err := spawn(filepath.Join(bin, "kube-apiserver"), filepath.Join(dir, "kube-apiserver.log"), cfg.ServerArgs())
	if err != nil {
		etcd.stop()
		return nil, nil, err
	}
	stop := func() { server.stop(); etcd.stop() }
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	if err := ready(ctx, cfg, ca, etcd, server); err != nil {
		stop()
		return nil, nil, fmt.Errorf("%w\n%s%s", err, etcd.tail(), server.tail())
	}
	return s, stop, nil
}

// ready waits until the server's /readyz succeeds. It uses this server's certificates, because
// another server may have taken over the port if this one exited.
func ready(ctx context.Context, cfg Config, ca *pki.CA, processes ...*process) error {
	client, err := clientOf(ca)
	if err != nil {
		return err
	}
	defer client.CloseIdleConnections()
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return fmt.Errorf("kube-apiserver at %s: not ready: %w", cfg.URL(), ctx.Err())
		case <-processes[0].done:
			return fmt.Errorf("%s exited during startup", processes[0].name)
		case <-processes[1].done:
			return fmt.Errorf("%s exited during startup", processes[1].name)
		case <-tick.C:
		}
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, cfg.URL()+"/readyz", nil)
		if err != nil {
			return err
		}
		resp, err := client.Do(req)
		if err != nil {
			continue
		}
		_, _ = io.Copy(io.Discard, resp.Body)
		_ = resp.Body.Close()
		if resp.StatusCode == http.StatusOK {
			return nil
		}
	}
}

func clientOf(ca *pki.CA) (*http.Client, error) {
	certPEM, keyPEM, err := ca.Issue("admin", []string{"system:masters"})
	if err != nil {
		return nil, err
	}
	cert, err := tls.X509KeyPair(certPEM, keyPEM)
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca.PEM)
	return &http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{
		TLSClientConfig: &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{cert}},
	}}, nil
}

// process is a child process that is killed when its parent exits.
type process struct {
	name, log string
	cmd       *exec.Cmd
	done      chan struct{}
}

// spawn starts a child process. The goroutine stays locked to its thread until the child exits,
// because the kernel sends the parent-death signal when that thread exits.
func spawn(program, log string, args []string) (*process, error) {
	out, err := os.Create(log)
	if err != nil {
		return nil, err
	}
	p := &process{name: filepath.Base(program), log: log, cmd: exec.Command(program, args...), done: make(chan struct{})}
	p.cmd.Stdout, p.cmd.Stderr = out, out
	p.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	started := make(chan error)
	go func() {
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		defer func() { _ = out.Close() }()
		err := p.cmd.Start()
		started <- err
		if err == nil {
			_ = p.cmd.Wait()
			close(p.done)
		}
	}()
	return p, <-started
}

// stop kills the process and waits for it. Test data does not need a clean shutdown.
func (p *process) stop() {
	_ = p.cmd.Process.Kill()
	<-p.done
}

// tail returns the last lines of the process's log.
func (p *process) tail() string {
	text, err := os.ReadFile(p.log)
	if err != nil {
		return err.Error()
	}
	lines := bytes.Split(bytes.TrimSpace(text), []byte("\n"))
	return fmt.Sprintf("last log lines of %s:\n%s\n", p.name, bytes.Join(lines[max(0, len(lines)-15):], []byte("\n")))
}

func freePorts(n int) (ports []int, err error) {
	for range n {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		// Keep all listeners open until the function returns, so that no port is chosen twice.
		defer func() { _ = l.Close() }()
		ports = append(ports, l.Addr().(*net.TCPAddr).Port)
	}
	return ports, nil
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return !errors.Is(err, os.ErrNotExist)
}
