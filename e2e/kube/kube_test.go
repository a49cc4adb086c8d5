//go:build kube

package kube

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/runtime/schema"
	corev1client "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/e2e/cluster/variant"
	"github.com/remora-storage/remora/internal/cluster/controller/reader"
)

// kube gives administrator access to the cluster under test.
type kube struct {
	root, config, kubectl string
	objects               client.Client // faster than kubectl, for polling
	rest                  *rest.Config
	core                  corev1client.CoreV1Interface // for logs and exec
	variant               variant.Variant              // of the cluster that bin/cluster runs
	stateDir              string                       // the directory of that cluster
	lacksPolicies         bool                         // before 1.30, Kubernetes has no ValidatingAdmissionPolicies
	own                   bool                         // bin/cluster runs the cluster, so tests can power off nodes
}

// run runs kubectl with the given standard input and returns its standard output.
func (k *kube) run(ctx context.Context, stdin string, args ...string) (string, error) {
	if err := checkKubectl(args); err != nil {
		return "", err
	}
	return k.runProgram(ctx, k.kubectl, stdin, args...)
}

// runProgram is like run for any client of the cluster, and does not confine parallel tests.
func (k *kube) runProgram(ctx context.Context, program, stdin string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Env = append(os.Environ(), "KUBECONFIG="+k.config, "PATH="+filepath.Join(k.root, "bin")+":"+os.Getenv("PATH"))
	cmd.Env = append(cmd.Env, "GOGC=1000") // kubectl would collect garbage several times as it starts
	if strings.HasPrefix(stdin, "{") {
		stdin = "---\n" + stdin // before 1.33, kubectl parses YAML that starts with "{" as JSON
	}
	cmd.Stdin = strings.NewReader(stdin)
	var out, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &stderr
	if err := cmd.Run(); err != nil {
		return out.String(), fmt.Errorf("%s %s: %w: %s", filepath.Base(program), strings.Join(args, " "), err, strings.TrimSpace(stderr.String()))
	}
	return out.String(), nil
}

// state returns the pods, Volumes, recent events and recent logs of a namespace, for failure
// messages.
func (k *kube) state(ctx context.Context, namespace string) string {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 30*time.Second)
	defer cancel()
	var all strings.Builder
	for _, what := range []string{"pods,volumes.remora.dev -o wide", "events --sort-by=.lastTimestamp"} {
		out, err := k.run(ctx, "", append([]string{"-n", namespace, "get"}, strings.Fields(what)...)...)
		fmt.Fprintln(&all, tail(out, 15), err)
	}
	list, _ := k.run(ctx, "", "-n", namespace, "get", "pods", "-o", "name")
	for p := range strings.FieldsSeq(list) {
		out, _ := k.run(ctx, "", "-n", namespace, "logs", p, "--all-containers", "--prefix", "--tail=12")
		all.WriteString(out)
	}
	return all.String()
}

func tail(text string, n int) string {
	lines := strings.Split(strings.TrimSpace(text), "\n")
	return strings.Join(lines[max(0, len(lines)-n):], "\n")
}

// space is the Kubernetes namespace of one test.
type space struct {
	t    *testing.T
	k    *kube
	name string
}

// newSpace creates a namespace that enables injection and enforces the Pod Security level
// "restricted". When the test ends, the namespace is deleted. The test fails if the deletion hangs
// or leaves a mount on any node.
func newSpace(t *testing.T) *space {
	t.Helper()
	name := strings.ToLower(strings.NewReplacer("/", "-", "_", "-").Replace(strings.TrimPrefix(t.Name(), "Test")))
	// The time suffix avoids a collision with a namespace that -keep left behind.
	s := &space{t: t, k: here, name: "e2e-" + name + "-" + strconv.FormatInt(time.Now().Unix()%1e6, 36)}
	s.apply(fmt.Sprintf(`{apiVersion: v1, kind: Namespace, metadata: {name: %s, labels: {remora.dev/injection: enabled,
		pod-security.kubernetes.io/enforce: restricted}}}`, s.name))
	t.Cleanup(s.deleteNamespace)
	_, err := s.k.run(t.Context(), `{apiVersion: remora.dev/v1alpha1, kind: VolumeClass, metadata: {name: `+singleClass+`},
		spec: {replicas: 1}}`, "apply", "--server-side", "-f", "-")
	require.NoError(t, err)
	s.awaitServiceAccount()
	return s
}

// awaitServiceAccount waits until a new namespace admits pods.
func (s *space) awaitServiceAccount() {
	s.until("service account", func() bool {
		return s.k.objects.Get(s.t.Context(), client.ObjectKey{Namespace: s.name, Name: "default"}, &corev1.ServiceAccount{}) == nil
	})
}

// deleteAfterTest deletes a cluster-scoped object when the test ends.
func (s *space) deleteAfterTest(kind, name string) {
	s.t.Cleanup(func() {
		_, err := s.k.run(context.WithoutCancel(s.t.Context()), "", "delete", kind, name, "--wait=false", "--ignore-not-found")
		require.NoError(s.t, err)
	})
}

func (s *space) deleteNamespace() {
	if s.t.Failed() {
		s.t.Log(s.k.state(s.t.Context(), s.name), "\nnode plugin and webhook:\n", s.k.state(s.t.Context(), "remora-system"))
		if *keep {
			return
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	uids := s.uids(ctx)
	_, err := s.k.run(ctx, "", "delete", "namespace", s.name, "--timeout=240s")
	if err != nil {
		why, _ := s.k.run(ctx, "", "get", "namespace", s.name, "-o=jsonpath={.status.conditions[*].message}")
		s.t.Errorf("the namespace is stuck: %v\n%s\n%s", err, why, s.k.state(ctx, s.name))
		return
	}
	if len(uids) == 0 {
		return
	}
	for node, left := range s.k.mounts(ctx, uids) {
		s.t.Errorf("mounts of deleted pods are left on %s: %s", node, left)
	}
}

// uids returns the UIDs of all pods in the namespace.
func (s *space) uids(ctx context.Context) (uids []string) {
	var pods corev1.PodList
	_ = s.k.objects.List(ctx, &pods, client.InNamespace(s.name)) // the deletion that follows reports an outage
	for _, p := range pods.Items {
		uids = append(uids, string(p.UID))
	}
	return uids
}

// try runs kubectl in the namespace.
func (s *space) try(args ...string) (string, error) {
	return s.k.run(s.t.Context(), "", append([]string{"-n", s.name}, args...)...)
}

// kubectl is like try, but fails the test on an error.
func (s *space) kubectl(args ...string) string {
	s.t.Helper()
	out, err := s.try(args...)
	require.NoError(s.t, err)
	return out
}

// apply applies a manifest and fails the test on an error.
func (s *space) apply(manifest string) {
	s.t.Helper()
	require.NoError(s.t, s.tryApply(manifest))
}

func (s *space) tryApply(manifest string) error {
	args := []string{"apply", "-f", "-"}
	if !strings.Contains(manifest, "kind: Namespace") {
		args = append(args, "-n", s.name)
	}
	if asksForBlock.MatchString(manifest) {
		s.allowBlock()
	}
	if *offline {
		inject := exec.CommandContext(s.t.Context(), filepath.Join(s.k.root, "bin", "remora"), "inject", "--mode=node", "--image="+*remoraName, "-f", "-")
		inject.Stdin = strings.NewReader(manifest)
		out, err := inject.Output()
		if err != nil {
			return fmt.Errorf("remora inject: %w", err)
		}
		manifest = string(out)
	}
	_, err := s.k.run(s.t.Context(), manifest, args...)
	return err
}

// pod returns the named pod, or nil if the pod cannot be read.
func (s *space) pod(name string) *corev1.Pod {
	var p corev1.Pod
	if s.k.objects.Get(s.t.Context(), client.ObjectKey{Namespace: s.name, Name: name}, &p) != nil {
		return nil
	}
	return &p
}

// ready waits until a pod is ready, and returns the pod.
func (s *space) ready(name string) *corev1.Pod {
	s.t.Helper()
	var p *corev1.Pod
	s.until("pod "+name+" ready", func() bool {
		p = s.pod(name)
		return p != nil && p.DeletionTimestamp == nil && condition(p, corev1.PodReady)
	})
	return p
}

func condition(p *corev1.Pod, c corev1.PodConditionType) bool {
	for _, have := range p.Status.Conditions {
		if have.Type == c {
			return have.Status == corev1.ConditionTrue
		}
	}
	return false
}

// until polls until ok returns true, and fails the test after the timeout set by -patience. The
// default timeout is long because the machine may be busy.
func (s *space) until(what string, ok func() bool) {
	s.t.Helper()
	deadline := time.Now().Add(*waitTimeout)
	for began := time.Now(); !ok(); began = time.Now() {
		if time.Now().After(deadline) {
			require.FailNow(s.t, fmt.Sprintf("timed out after %v waiting for %s", *waitTimeout, what))
		}
		// A check that starts a process competes with the cluster for CPU, so it is repeated less often.
		time.Sleep(min(max(3*time.Since(began), 200*time.Millisecond), 2*time.Second))
	}
}

// logs returns the log of a container's current run.
func (s *space) logs(pod, container string) string {
	s.t.Helper()
	text, err := s.tryLogs(pod, container)
	require.NoError(s.t, err, "log of container %s of %s", container, pod)
	return text
}

func (s *space) tryLogs(pod, container string) (string, error) {
	text, err := s.k.core.Pods(s.name).GetLogs(pod, &corev1.PodLogOptions{Container: container}).Do(s.t.Context()).Raw()
	return string(text), err
}

// restarts returns the restart count of a pod's container, or -1 if the container has no status.
func restarts(p *corev1.Pod, container string) int {
	for _, c := range append(append([]corev1.ContainerStatus{}, p.Status.InitContainerStatuses...), p.Status.ContainerStatuses...) {
		if c.Name == container {
			return int(c.RestartCount)
		}
	}
	return -1
}

func (k *kube) connect() (err error) {
	if k.rest, err = clientcmd.BuildConfigFromFlags("", k.config); err != nil {
		return err
	}
	k.rest.QPS, k.rest.Timeout = -1, time.Minute
	if k.core, err = corev1client.NewForConfig(k.rest); err != nil {
		return err
	}
	if k.objects, err = reader.NewClient(k.rest); err != nil {
		return err
	}
	_, err = k.objects.RESTMapper().RESTMapping(schema.GroupKind{Group: "admissionregistration.k8s.io", Kind: "ValidatingAdmissionPolicy"}, "v1")
	if k.lacksPolicies = meta.IsNoMatchError(err); k.lacksPolicies {
		return nil
	}
	return err
}
