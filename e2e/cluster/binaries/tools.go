package binaries

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

const (
	cnpgModule        = "github.com/cloudnative-pg/cloudnative-pg"
	snapshotterModule = "github.com/kubernetes-csi/external-snapshotter"
)

// CertManager returns the path of the binary from e2e/cluster/certmanager and the directory of
// cert-manager's CRDs. It builds the binary if needed.
func CertManager(ctx context.Context, progress io.Writer) (program, crds string, err error) {
	const module = "e2e/cluster/certmanager"
	if program, err = tool(ctx, progress, certManager, module, "main.go"); err != nil {
		return "", "", err
	}
	dir, err := dependency(ctx, module, "github.com/cert-manager/cert-manager")
	return program, filepath.Join(dir, "deploy", "crds"), err
}

// Bucket returns the path of versitygw, and builds it from the module e2e/gateway/versitygw if
// needed.
func Bucket(ctx context.Context, progress io.Writer) (program string, err error) {
	return tool(ctx, progress, VersityGW, "e2e/gateway/versitygw")
}

// TraceStore returns the path of Jaeger, and builds it from the module e2e/jaeger if needed.
func TraceStore(ctx context.Context, progress io.Writer) (program string, err error) {
	return tool(ctx, progress, Jaeger, "e2e/jaeger")
}

// Collector returns the path of an OpenTelemetry Collector, and builds it from the module
// e2e/collector if needed.
func Collector(ctx context.Context, progress io.Writer) (program string, err error) {
	return tool(ctx, progress, OTelCollector, "e2e/collector", "main.go")
}

// BackupTool returns the path of Velero, and builds it from the module e2e/cluster/velero if needed.
func BackupTool(ctx context.Context, progress io.Writer) (program string, err error) {
	return tool(ctx, progress, Velero, "e2e/cluster/velero", "main.go")
}

// Conformance returns the paths of Kubernetes' external storage suite and of agnhost. It builds
// them from the module e2e/cluster/storagesuite if needed.
func Conformance(ctx context.Context, progress io.Writer) (suite, agnhost string, err error) {
	const module = "e2e/cluster/storagesuite"
	if suite, err = tool(ctx, progress, StorageSuite, module, "main.go"); err != nil {
		return "", "", err
	}
	agnhost, err = tool(ctx, progress, Agnhost, module, "main.go")
	return suite, agnhost, err
}

// Operator returns the path of CloudNativePG's manager and the directory of its source, which
// contains its manifests. It builds the binary from the module e2e/cluster/cnpg if needed.
func Operator(ctx context.Context, progress io.Writer) (program, source string, err error) {
	const module = "e2e/cluster/cnpg"
	if program, err = tool(ctx, progress, CNPG, module); err != nil {
		return "", "", err
	}
	source, err = dependency(ctx, module, cnpgModule)
	return program, source, err
}

// Autoscaler returns the path of Karpenter and the directory of its source, which contains its CRDs. It
// builds the binary from the module e2e/cluster/karpenter if needed.
func Autoscaler(ctx context.Context, progress io.Writer) (program, source string, err error) {
	const module = "e2e/cluster/karpenter"
	if program, err = tool(ctx, progress, Karpenter, module, "main.go"); err != nil {
		return "", "", err
	}
	source, err = dependency(ctx, module, "sigs.k8s.io/karpenter")
	return program, source, err
}

// Snapshotter returns the path of Kubernetes' snapshot-controller and the directory of its CRDs. It
// builds the binary from the module e2e/cluster/snapshotter if needed.
func Snapshotter(ctx context.Context, progress io.Writer) (program, crds string, err error) {
	const module = "e2e/cluster/snapshotter"
	if program, err = tool(ctx, progress, SnapshotController, module); err != nil {
		return "", "", err
	}
	dir, err := dependency(ctx, module, snapshotterModule+"/client/v8")
	return program, filepath.Join(dir, "config", "crd"), err
}

// PolicyEngine returns the path of kube-network-policies, and builds it from the module
// e2e/cluster/networkpolicies if needed.
func PolicyEngine(ctx context.Context, progress io.Writer) (program string, err error) {
	return tool(ctx, progress, NetworkPolicies, "e2e/cluster/networkpolicies")
}

// MeshInjector returns the path of Istio's sidecar injector and the directory of istiod's Helm chart.
// It builds the binary from the module e2e/cluster/istio if needed.
func MeshInjector(ctx context.Context, progress io.Writer) (program, chart string, err error) {
	const module = "e2e/cluster/istio"
	if program, err = tool(ctx, progress, Istio, module, "main.go"); err != nil {
		return "", "", err
	}
	dir, err := dependency(ctx, module, "istio.io/istio")
	return program, filepath.Join(dir, "manifests", "charts", "istio-control", "istio-discovery"), err
}

// tool returns the path of a binary from a module that consists of go.mod, go.sum and the given
// files. It builds the binary if needed.
func tool(ctx context.Context, progress io.Writer, p Program, module string, files ...string) (string, error) {
	cache, err := Cache()
	if err != nil {
		return "", err
	}
	root, err := Root(ctx)
	if err != nil {
		return "", err
	}
	sources := filepath.Join(root, module)
	dir, err := dirOf(cache, sources, append([]string{"go.mod", "go.sum"}, files...)...)
	if err != nil {
		return "", err
	}
	if err := ensure(ctx, progress, sources, dir, p); err != nil {
		return "", fmt.Errorf("build %s: %w", p, err)
	}
	return filepath.Join(dir, string(p)), nil
}

// dependency downloads a dependency of one of the repository's modules and returns its directory.
func dependency(ctx context.Context, module, name string) (string, error) {
	root, err := Root(ctx)
	if err != nil {
		return "", err
	}
	var out []byte
	for _, args := range [][]string{{"mod", "download", name}, {"list", "-m", "-f", "{{.Dir}}", name}} {
		cmd := exec.CommandContext(ctx, "go", args...)
		cmd.Dir, cmd.Env = filepath.Join(root, module), append(os.Environ(), "GOWORK=off")
		if out, err = cmd.Output(); err != nil {
			return "", fmt.Errorf("locate the module %s: %w", name, err)
		}
	}
	return strings.TrimSpace(string(out)), nil
}
