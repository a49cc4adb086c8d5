// Package binaries builds Kubernetes, etcd and other test dependencies from their Go modules, and
// caches the binaries outside the repository. It downloads nothing but Go modules. Kubernetes is
// linked as two multi-call binaries: kube-apiserver, which includes etcd, and kube, which includes
// all other components.
//
// Cache directories are named after a hash of the sources, so a change to go.mod triggers a rebuild
// and several clones can share one cache.
package binaries

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
)

// Version is the Kubernetes version. It must match e2e/cluster/kube/go.mod.
const Version = "v1.36.3"

// Program is the name of a binary that this package builds.
type Program string

// Binaries that this package builds.
const (
	APIServer Program = "kube-apiserver" // also runs as etcd
	Kube      Program = "kube"           // kube-controller-manager, kube-scheduler, kubelet, kube-proxy, kubectl
	// certManager contains cert-manager's controllers and CA injector. See CertManager.
	certManager Program = "certmanager"
	// VersityGW is an S3 server. See Bucket.
	VersityGW Program = "versitygw"
	// Jaeger stores traces and serves queries. See TraceStore.
	Jaeger Program = "jaeger"
	// OTelCollector is the OpenTelemetry Collector. See Collector.
	OTelCollector Program = "collector"
	// Velero backs up Kubernetes objects. See BackupTool.
	Velero Program = "velero"
	// StorageSuite runs Kubernetes' external storage tests, and Agnhost runs in their pods. See
	// Conformance.
	StorageSuite Program = "storagesuite"
	Agnhost      Program = "agnhost"
	// CNPG is the CloudNativePG operator. See Operator.
	CNPG Program = "cnpg"
	// Karpenter adds and removes nodes. See Autoscaler.
	Karpenter Program = "karpenter"
	// SnapshotController is Kubernetes' controller for VolumeSnapshots. See Snapshotter.
	SnapshotController Program = "snapshot-controller"
	// NetworkPolicies is kube-network-policies. See PolicyEngine.
	NetworkPolicies Program = "kube-network-policies"
	// Istio is Istio's sidecar injector. See MeshInjector.
	Istio Program = "istio"
)

// names returns the additional names of a multi-call binary, which are created as symlinks.
func (p Program) names() []string {
	switch p {
	case APIServer:
		return []string{"etcd"}
	case Kube:
		return []string{"kube-controller-manager", "kube-scheduler", "kubelet", "kube-proxy", "kubectl"}
	}
	return nil
}

func (p Program) source() string {
	switch p {
	case APIServer:
		return "./apiserver"
	case certManager, StorageSuite, OTelCollector, Velero, Karpenter, Istio:
		return "."
	case NetworkPolicies:
		return "sigs.k8s.io/kube-network-policies/cmd"
	case Agnhost:
		return "k8s.io/kubernetes/test/images/agnhost"
	case CNPG:
		return cnpgModule + "/cmd/manager"
	case SnapshotController:
		return snapshotterModule + "/v8/cmd/snapshot-controller"
	case VersityGW:
		return "github.com/versity/versitygw/cmd/versitygw"
	case Jaeger:
		return "github.com/jaegertracing/jaeger/cmd/all-in-one"
	}
	return "./rest"
}

// Cache returns the directory for binaries, images and cluster state. It is $REMORA_CLUSTER_CACHE,
// or else remora-cluster in the user's cache directory.
func Cache() (string, error) {
	if dir := os.Getenv("REMORA_CLUSTER_CACHE"); dir != "" {
		return filepath.Abs(dir)
	}
	dir, err := os.UserCacheDir()
	if err != nil {
		return "", fmt.Errorf("find cache directory: %w; set REMORA_CLUSTER_CACHE to a directory", err)
	}
	return filepath.Join(dir, "remora-cluster"), nil
}

// Dir returns the directory that contains the given binaries and their symlinks. It builds missing
// binaries, which takes minutes, and reports that to progress. Several processes may call Dir
// concurrently.
func Dir(ctx context.Context, progress io.Writer, programs ...Program) (string, error) {
	cache, err := Cache()
	if err != nil {
		return "", err
	}
	root, err := Root(ctx)
	if err != nil {
		return "", err
	}
	sources := filepath.Join(root, "e2e", "cluster", "kube")
	dir, err := dirOf(cache, sources, "go.mod", "go.sum", "apiserver/main.go", "rest/main.go")
	if err != nil {
		return "", err
	}
	for _, p := range programs {
		if err := ensure(ctx, progress, sources, dir, p); err != nil {
			return "", fmt.Errorf("build %s of Kubernetes %s: %w", p, Version, err)
		}
	}
	return dir, nil
}

// Root returns the root directory of the Go module that contains the working directory.
func Root(ctx context.Context) (string, error) {
	out, err := exec.CommandContext(ctx, "go", "env", "GOMOD").Output()
	mod := strings.TrimSpace(string(out))
	if err != nil || mod == "" || mod == os.DevNull {
		return "", fmt.Errorf("no go.mod above the working directory: run this inside a clone of Remora (%w)", err)
	}
	return filepath.Dir(mod), nil
}

// dirOf creates and returns the cache directory for binaries built from the given source files.
func dirOf(cache, sources string, files ...string) (string, error) {
	sum, err := sumOf(sources, files)
	if err != nil {
		return "", err
	}
	dir := filepath.Join(cache, "bin-"+sum)
	return dir, os.MkdirAll(dir, 0o755)
}

// sumOf returns a short hash of the source files, the Go version and the architecture.
func sumOf(sources string, files []string) (string, error) {
	h := sha256.New()
	_, _ = fmt.Fprintln(h, Version, runtime.Version(), runtime.GOARCH)
	for _, f := range files {
		text, err := os.ReadFile(filepath.Join(sources, f))
		if err != nil {
			return "", err
		}
		_, _ = fmt.Fprintln(h, f, len(text))
		_, _ = h.Write(text)
	}
	return fmt.Sprintf("%x", h.Sum(nil)[:6]), nil
}

// ensure builds a binary unless it exists. Concurrent callers wait for a file lock and then use the
// first caller's result.
func ensure(ctx context.Context, progress io.Writer, sources, dir string, p Program) error {
	program := filepath.Join(dir, string(p))
	if _, err := os.Stat(program); err == nil {
		return nil
	}
	lock, err := os.OpenFile(program+".lock", os.O_CREATE|os.O_RDWR, 0o644)
	if err != nil {
		return err
	}
	defer func() { _ = lock.Close() }()
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX); err != nil {
		return err
	}
	if _, err := os.Stat(program); err == nil {
		return nil
	}
	_, _ = fmt.Fprintf(progress, "building %s into %s; this takes minutes, and the result is cached\n", p, dir)
	if err := build(ctx, sources, program+".new", p); err != nil {
		return err
	}
	for _, name := range p.names() {
		link := filepath.Join(dir, name)
		if err := os.Symlink(string(p), link); err != nil && !os.IsExist(err) {
			return err
		}
	}
	return os.Rename(program+".new", program)
}

// build compiles a binary. It sets the version variables, because kubectl cannot parse the default
// version, v0.0.0-master+$Format:%H$.
func build(ctx context.Context, sources, out string, p Program) error {
	version := strings.Split(strings.TrimPrefix(Version, "v"), ".")
	flags := "-s -w"
	for _, pkg := range []string{"k8s.io/component-base/version", "k8s.io/client-go/pkg/version"} {
		flags += fmt.Sprintf(" -X %[1]s.gitVersion=%[2]s -X %[1]s.gitMajor=%[3]s -X %[1]s.gitMinor=%[4]s -X %[1]s.gitTreeState=clean -X %[1]s.gitCommit=unknown",
			pkg, Version, version[0], version[1])
	}
	args := []string{"build", "-trimpath", "-buildvcs=false", "-ldflags", flags, "-o", out}
	if p == APIServer || p == Kube {
		// The linker drops the debug information, and Remora's build shares none of these packages.
		args = append(args, "-gcflags=k8s.io/...=-dwarf=false")
	}
	cmd := exec.CommandContext(ctx, "go", append(args, p.source())...)
	cmd.Dir = sources
	cmd.Env = append(os.Environ(), "GOWORK=off", "CGO_ENABLED=0") // so that it runs in any image
	var output bytes.Buffer
	cmd.Stdout, cmd.Stderr = &output, &output
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("%w\n%s", err, output.Bytes())
	}
	return nil
}
