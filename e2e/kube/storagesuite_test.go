//go:build kube

package kube

import (
	"context"
	"encoding/json"
	"flag"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/e2e/cluster/binaries"
	"github.com/remora-storage/remora/hack/image"
)

var suiteFocus = flag.String("suite-focus", "", "regular expression that selects cases of the external storage suite; empty runs all")

var suiteSkip = flag.String("suite-skip", "", "regular expression that excludes cases of the external storage suite")

// driverCases matches the storage cases. The suite's binary also links tests of the kubelet.
const driverCases = `External Storage .*`

// excludedCases are not run; e2e/README.md#kubernetes-external-storage-suite gives the
// reasons.
const excludedCases = `should provision storage with any volume data source|` +
	`should block a second pod from using an in-use ReadWriteOncePod volume on the same node`

// suiteShards select parts of the suite that run concurrently, because the cases mostly wait. One
// more shard runs all remaining cases.
var suiteShards = []string{
	`\] subPath should support `, `\] (multiVolume|fsgroupchangepolicy) `, `\] (volume-expand|volumes|volumeIO) `, `\] ephemeral `,
	`\] provisioning `, `\] snapshottable`, `\] volumegroupsnapshot`,
}

// suiteCase is the result of one case in Ginkgo's JSON report.
type suiteCase struct {
	ContainerHierarchyTexts []string
	LeafNodeText, State     string
	Failure                 struct{ Message string }
}

func (c suiteCase) name() string {
	return strings.Join(append(slices.Clone(c.ContainerHierarchyTexts), c.LeafNodeText), " ")
}

// storageSuite runs Kubernetes' external storage suite.
type storageSuite struct {
	*space
	program string
	env     []string
}

// newStorageSuite builds the suite, loads stand-ins for its images, and opts its namespaces in.
func newStorageSuite(t *testing.T) storageSuite {
	program, agnhost, err := binaries.Conformance(t.Context(), os.Stderr)
	require.NoError(t, err)
	registries := filepath.Join(t.TempDir(), "registries.yaml")
	require.NoError(t, os.WriteFile(registries, []byte("{promoterE2eRegistry: remora.test, gcRegistry: remora.test}"), 0o644))
	// Without a key, the suite skips the cases that log in to nodes. It must not use the user's key.
	env := append(os.Environ(), "KUBE_TEST_REPO_LIST="+registries, "KUBE_SSH_KEY_PATH="+filepath.Join(t.TempDir(), "no-key"))
	startSnapshotController(t)
	b, s := newBackup(t), storageSuite{newFaultySpace(t), program, env}
	s.backedClass(b, `keepFor: 0s, blockNamespaces: ["*"],`) // the suite names its own namespaces
	s.apply(`{apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: e2e-conformance}, provisioner: csi.remora.dev,
volumeBindingMode: WaitForFirstConsumer, allowVolumeExpansion: true, parameters: {sharing: cluster, class: ` + s.name + "}}")
	s.deleteAfterTest("storageclass", "e2e-conformance")

	files, err := busyboxFiles(t.Context())
	require.NoError(t, err)
	bash, err := withLibraries(t.Context(), "/bin/bash")
	require.NoError(t, err)
	files = slices.Concat(files, bash, []image.File{{Path: "/agnhost", Mode: 0o755, From: agnhost}})
	list := exec.CommandContext(t.Context(), program, "-list-images")
	list.Env = s.env
	names, err := list.Output()
	require.NoError(t, err)
	var images []image.Image
	for name := range strings.FieldsSeq(string(names)) {
		switch repository, _, _ := strings.Cut(path.Base(name), ":"); repository {
		case "agnhost":
			images = append(images, localImage(name, "/agnhost", files...))
		case "glibc-dns-testing": // the block cases need GNU dd, and the shell of busybox prefers its own
			gnu := slices.DeleteFunc(slices.Clone(files), func(f image.File) bool { return f.Path == "/bin/sh" || f.Path == "/bin/dd" })
			images = append(images, localImage(name, "", append(gnu, image.File{Path: "/bin/sh", Mode: 0o755, From: "/bin/bash"},
				image.File{Path: "/bin/dd", Mode: 0o755, From: "/bin/dd"})...))
		case "busybox", "nginx": // the storage cases use only their shells
			images = append(images, localImage(name, "", files...))
		case "pause":
			pause := localImage(name, "/agnhost", files...)
			pause.Platforms[0].Entrypoint = []string{"/agnhost", "pause"}
			images = append(images, pause)
		}
	}
	s.loadImages(images...)

	s.kubectl("apply", "-f", "testdata/opt-in.yaml")
	s.deleteAfterTest("mutatingadmissionpolicy,mutatingadmissionpolicybinding", "e2e-opt-in")
	s.until("the policy to label namespaces", func() bool {
		out, _ := s.k.run(t.Context(), `{apiVersion: v1, kind: Namespace, metadata: {name: probe, labels: {e2e-framework: x}}}`,
			"create", "--dry-run=server", "-o", "yaml", "-f", "-")
		return strings.Contains(out, "remora.dev/injection")
	})
	return s
}

// run runs the cases that the Ginkgo flags select, and returns their results. The suite's output goes
// to bin/NAME.log.
func (s storageSuite) run(ctx context.Context, name string, flags ...string) ([]suiteCase, error) {
	report := filepath.Join(s.k.root, "bin", name+".json")
	log, err := os.Create(filepath.Join(s.k.root, "bin", name+".log"))
	if err != nil {
		return nil, err
	}
	defer func() { _ = log.Close() }()
	_ = os.Remove(report) // the result of an earlier run, if any
	cmd := exec.CommandContext(ctx, s.program, append(flags, "-kubeconfig="+s.k.config, "-kubectl-path="+s.k.kubectl,
		"-storage.testdriver=testdata/driver.yaml", "-ginkgo.skip="+excludedCases,
		"-ginkgo.json-report="+report, "-ginkgo.no-color", "-ginkgo.v", "-ginkgo.timeout=2h")...)
	cmd.Env, cmd.Stdout, cmd.Stderr = s.env, log, log
	_ = cmd.Run() // the report says which cases failed
	text, err := os.ReadFile(report)
	if err != nil {
		return nil, err
	}
	var suites [1]struct{ SpecReports []suiteCase }
	err = json.Unmarshal(text, &suites)
	// A case that another shard runs is skipped without a reason.
	return slices.DeleteFunc(suites[0].SpecReports, func(c suiteCase) bool {
		return c.LeafNodeText == "" || c.State == "skipped" && c.Failure.Message == ""
	}), err
}

// TestExternalStorage runs Kubernetes' external storage suite with the capabilities in
// testdata/driver.yaml. It logs the cases that passed, and why the suite skipped the others.
func TestExternalStorage(t *testing.T) {
	s := newStorageSuite(t)
	shards := [][]string{{"-ginkgo.focus=" + driverCases, "-ginkgo.skip=" + strings.Join(suiteShards, "|")}}
	for _, focus := range suiteShards {
		shards = append(shards, []string{"-ginkgo.focus=" + driverCases + focus})
	}
	if *suiteFocus != "" {
		shards = [][]string{{"-ginkgo.focus=" + driverCases + "(" + *suiteFocus + ")"}}
	}
	for i := range shards {
		if *suiteSkip != "" {
			shards[i] = append(shards[i], "-ginkgo.skip="+*suiteSkip)
		}
	}
	results, errs := make([][]suiteCase, len(shards)), make([]error, len(shards))
	var running sync.WaitGroup
	for i, flags := range shards {
		running.Go(func() { results[i], errs[i] = s.run(t.Context(), "storagesuite-"+string(rune('a'+i)), flags...) })
	}
	running.Wait()
	for _, err := range errs {
		require.NoError(t, err)
	}

	passed, skipped := 0, map[string]int{}
	pattern := regexp.MustCompile(`^.*\[Testpattern: `)
	for _, c := range slices.Concat(results...) {
		switch name := pattern.ReplaceAllString(c.name(), "["); c.State {
		case "passed":
			passed++
			t.Log("passed:", name)
		case "skipped":
			skipped[c.Failure.Message]++
		default:
			t.Errorf("%s: %s: %s; see bin/storagesuite-*.log", c.State, name, c.Failure.Message)
		}
	}
	for _, reason := range slices.Sorted(maps.Keys(skipped)) {
		t.Logf("skipped %d: %s", skipped[reason], reason)
	}
	t.Logf("FIGURE %d cases passed", passed)
	require.Positive(t, passed)
}

// TestExclusiveClaim replaces a case of the suite that cannot pass with an init container. A second
// pod on the node of a ReadWriteOncePod claim must not start until the first pod is deleted.
func TestExclusiveClaim(t *testing.T) {
	parallel(t)
	s := newSpace(t)
	s.apply(strings.Replace(claim("only", "remora", "1Gi"), "ReadWriteOnce", "ReadWriteOncePod", 1))
	app := shell("app", "data", "echo $HOSTNAME >>/data/pods; exec tools wait")
	s.apply(barePod("first", "", usesClaim("only"), app))
	s.apply(barePod("second", "", usesClaim("only")+" nodeName: "+s.ready("first").Spec.NodeName+",", app))
	s.awaitEvent("second", "VolumeBusy", "in use by pod first")
	s.awaitEvent("second", "FailedMount", "ReadWriteOncePod")
	require.Equal(t, corev1.PodPending, s.pod("second").Status.Phase)
	s.kubectl("delete", "pod", "first")
	s.ready("second")
	s.until("the second pod's write", func() bool { return s.inPod("second", "echo $(cat /data/pods).") == "first second.\n" })
}
