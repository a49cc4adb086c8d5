//go:build kube

package kube

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/go-logr/logr"
	"k8s.io/apimachinery/pkg/util/wait"
	ctrllog "sigs.k8s.io/controller-runtime/pkg/log"

	"github.com/remora-storage/remora/e2e/cluster/binaries"
	"github.com/remora-storage/remora/e2e/cluster/variant"
)

var (
	kills       = flag.Int("kills", 20, "number of times to kill a sidecar under load")
	pods        = flag.Int("pods", 50, "number of pods to start when measuring startup time")
	crowd       = flag.Int("crowd", 100, "number of pods that TestManyPodsOnOneNode runs on one node")
	rounds      = flag.Int("rounds", 2, "number of times to power off, partition or freeze a node")
	outage      = flag.Duration("outage", 20*time.Second, "duration of an API server outage, kubelet stall or slow restore")
	full        = flag.Bool("full", false, "run the large cases: a 2 GiB volume, a million files and 200 idle volumes")
	waitTimeout = flag.Duration("patience", 5*time.Minute, "timeout for each wait on a cluster condition")
	keep        = flag.Bool("keep", false, "keep Remora installed after the run, and keep the namespaces of failed tests")
	installed   = flag.Bool("installed", false, "use the existing Remora installation; do not install or uninstall Remora")
	offline     = flag.Bool("offline", false, "inject sidecars with bin/remora inject instead of the webhook")
	remoraName  = flag.String("image", "remora:dev", "Remora container image to test")
)

// overcommit lets the tests run many large volumes that they never fill.
const overcommit = 100

// here is the cluster under test. TestMain sets it before any test runs.
var here *kube

func TestMain(m *testing.M) {
	var selected selection
	selected.register()
	flag.Parse()
	if err := selected.apply(context.Background()); err != nil {
		fmt.Fprintln(os.Stderr, "e2e/kube:", err)
		os.Exit(2)
	}
	if listing() {
		os.Exit(m.Run())
	}
	ctrllog.SetLogger(logr.Discard())
	ctx, cancel := context.WithTimeout(context.Background(), 15*time.Minute)
	k, err := setUp(ctx)
	cancel()
	if err != nil {
		fmt.Fprintln(os.Stderr, "e2e/kube:", err)
		os.Exit(1)
	}
	here = k
	status := m.Run()
	if !*keep {
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
		defer cancel()
		if err := k.tearDown(ctx); err != nil {
			fmt.Fprintln(os.Stderr, "e2e/kube: tear down:", err)
			status = max(status, 1)
		}
	}
	os.Exit(status)
}

// setUp connects to the cluster, loads the images if the nodes are local, and installs Remora and
// the node agents.
func setUp(ctx context.Context) (*kube, error) {
	root, err := binaries.Root(ctx)
	if err != nil {
		return nil, err
	}
	cache, err := binaries.Cache()
	if err != nil {
		return nil, err
	}
	k := &kube{root: root, config: os.Getenv("KUBECONFIG"), kubectl: "kubectl"}
	own := filepath.Join(cache, "state", "pki", "admin.kubeconfig")
	if k.config == "" || k.config == own {
		k.config, k.own, k.kubectl = own, true, filepath.Join(cache, "state", "bin", "kubectl")
		k.stateDir = filepath.Join(cache, "state")
		if k.variant, err = variant.Read(k.stateDir); err != nil {
			return nil, err
		}
		archive := filepath.Join(root, "bin", "e2e-images.tar")
		if err := os.MkdirAll(filepath.Dir(archive), 0o755); err != nil {
			return nil, err
		}
		if err := buildImages(ctx, root, archive); err != nil {
			return nil, fmt.Errorf("images of the tests: %w", err)
		}
		load := []string{"load", archive}
		if !k.variant.Strict { // whose nodes must pull Remora's image
			load = append(load, filepath.Join(root, "bin", "remora-image.tar"))
		}
		if err := k.cluster(ctx, load...); err != nil {
			return nil, err
		}
	}
	if err := k.connect(); err != nil {
		return nil, err
	}
	if k.installs() {
		_, none := k.run(ctx, "", "get", "namespace", "remora-system")
		if err := k.install(ctx, "self-signed"); err != nil {
			return nil, fmt.Errorf("install: %w\n%s", err, k.state(ctx, "remora-system"))
		}
		// Remora was left installed by -keep or by an interrupted run. Restart its pods, which may
		// run an older image with the same tag.
		if none == nil {
			if err := k.restart(ctx); err != nil {
				return nil, err
			}
		}
	}
	return k, k.startNodeAgents(ctx)
}

// installs reports whether the suite installs Remora. In the strict cluster, TestStrict does that as a
// user would.
func (k *kube) installs() bool { return !*installed && !k.variant.Strict }

// bridgeAddress returns the address at which the pods of the local cluster reach this machine.
func (k *kube) bridgeAddress() string { return k.variant.Network().Host }

// install applies an overlay from manifests/overlays with the image under test, and waits for the
// rollout.
func (k *kube) install(ctx context.Context, overlay string) error {
	return k.installFrom(ctx, filepath.Join("bin", "e2e-kustomize"), filepath.Join("..", "..", "manifests", "overlays", overlay), *remoraName)
}

// installFrom is like install, with a custom image. It writes the kustomization to dir, and the
// overlay path is relative to dir.
func (k *kube) installFrom(ctx context.Context, dir, overlay, image string) error {
	if err := exclusive("an installation"); err != nil {
		return err
	}
	dir = filepath.Join(k.root, dir)
	if err := k.writeKustomization(dir, overlay, image); err != nil {
		return err
	}
	// Server-side apply preserves the CA bundle, which the webhook writes into its own
	// configurations.
	if _, err := k.run(ctx, "", "apply", "--server-side", "--force-conflicts", "-k", dir); err != nil {
		return err
	}
	return k.rolledOut(ctx)
}

// writeKustomization writes a kustomization with an image and the tests' short timeouts to dir.
func (k *kube) writeKustomization(dir, overlay, image string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	name, tag, _ := strings.Cut(image, ":")
	text := fmt.Sprintf(`apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [%s]
images: [{name: remora-storage/remora, newName: %q, newTag: %q}]
patches:
- target: {kind: Deployment, name: remora-webhook}
  patch: |
    - {op: replace, path: /spec/template/spec/containers/0/args/2, value: %q}
    - {op: add, path: /spec/template/spec/containers/0/args/-, value: %q}
- target: {kind: Deployment, name: remora-controller}
  patch: |
    - {op: add, path: /spec/template/spec/containers/0/args/-, value: --lost-after=%v}
    - {op: add, path: /spec/template/spec/containers/0/args/-, value: --failover-every=5s}
    - {op: add, path: /spec/template/spec/containers/0/args/-, value: --garbage-after=5s}
`, overlay, name, tag, "--image="+image, "--allow-image="+image+"*", lostAfter)
	if image != releasedImage { // whose default is no limit
		text += fmt.Sprintf("- {target: {kind: DaemonSet, name: remora-node}, patch: "+
			"'- {op: add, path: /spec/template/spec/containers/0/args/-, value: --overcommit=%d}'}\n", overcommit)
	}
	if k.lacksPolicies {
		text += "- {target: {kind: ValidatingAdmissionPolicy.*}, patch: '{$patch: delete, apiVersion: v1, kind: Any, metadata: {name: any}}'}\n"
		text += "- {target: {name: remora-edit-volumes}, patch: '{$patch: delete, apiVersion: v1, kind: Any, metadata: {name: any}}'}\n"
	}
	return os.WriteFile(filepath.Join(dir, "kustomization.yaml"), []byte(text), 0o644)
}

// restart restarts all of Remora's DaemonSets and Deployments.
func (k *kube) restart(ctx context.Context) error {
	if _, err := k.run(ctx, "", "-n", "remora-system", "rollout", "restart", "daemonset,deployment"); err != nil {
		return err
	}
	return k.rolledOut(ctx)
}

// rolledOut waits until all of Remora's DaemonSets and Deployments have finished their rollouts, and
// only the new webhook pods admit pods.
func (k *kube) rolledOut(ctx context.Context) error {
	all, err := k.run(ctx, "", "-n", "remora-system", "get", "daemonset,deployment", "-o", "name")
	if err != nil {
		return err
	}
	for o := range strings.FieldsSeq(all) {
		if _, err := k.run(ctx, "", "-n", "remora-system", "rollout", "status", o, "--timeout=240s"); err != nil {
			return err
		}
	}
	return k.awaitReplacedWebhooks(ctx)
}

// awaitReplacedWebhooks waits until no terminating webhook pod runs. The API server keeps its
// connection to such a pod, which still admits pods with the old image and settings.
func (k *kube) awaitReplacedWebhooks(ctx context.Context) error {
	return wait.PollUntilContextCancel(ctx, 200*time.Millisecond, true, func(ctx context.Context) (bool, error) {
		out, err := k.run(ctx, "", "-n", "remora-system", "get", "pods", "-l", "app.kubernetes.io/name=remora-webhook",
			"--field-selector=status.phase=Running", "-o", "jsonpath={.items[*].metadata.deletionTimestamp}")
		// A pod on a lost node outlasts its grace period, which ends at the deletion timestamp.
		return !slices.ContainsFunc(strings.Fields(out), func(timestamp string) bool {
			end, err := time.Parse(time.RFC3339, timestamp)
			return err == nil && time.Now().Before(end)
		}), err
	})
}

func (k *kube) tearDown(ctx context.Context) error {
	if k.installs() {
		if _, err := k.run(ctx, "", "delete", "crd", "volumes.remora.dev", "--ignore-not-found", "--timeout=240s"); err != nil {
			return err
		}
		if _, err := k.run(ctx, "", "delete", "-k", filepath.Join(k.root, "bin", "e2e-kustomize"), "--ignore-not-found", "--timeout=240s"); err != nil {
			return err
		}
	}
	_, err := k.run(ctx, "", "delete", "namespace", agentNamespace, "--ignore-not-found", "--timeout=240s")
	return err
}

// cluster runs bin/cluster, which controls only the nodes of the local test cluster.
func (k *kube) cluster(ctx context.Context, args ...string) error {
	if err := exclusive("bin/cluster " + args[0]); err != nil && args[0] != "load" {
		return err
	}
	cmd := exec.CommandContext(ctx, filepath.Join(k.root, "bin", "cluster"), args...)
	if output, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("bin/cluster %s: %w: %s", strings.Join(args, " "), err, output)
	}
	return nil
}
