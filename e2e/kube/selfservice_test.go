//go:build kube

package kube

import (
	"context"
	"fmt"
	"maps"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// tenant is a user with one of Kubernetes' roles in one namespace.
type tenant struct {
	*space
	config string
}

func (s *space) tenant(role string) tenant {
	s.kubectl("create", "rolebinding", role, "--clusterrole="+role, "--user="+s.name+"-"+role)
	return tenant{s, s.kubeconfigOf(s.name + "-" + role)}
}

// call runs kubectl remora in a namespace, and returns all of its output.
func (u tenant) call(limit time.Duration, namespace, command string) (string, error) {
	ctx, cancel := context.WithTimeout(u.t.Context(), limit)
	defer cancel()
	cmd := exec.CommandContext(ctx, filepath.Join(u.k.root, "bin", "kubectl-remora"),
		append(strings.Fields(command), "-n", namespace, "--kubeconfig", u.config)...)
	cmd.Dir = u.t.TempDir()
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (u tenant) must(command string) string {
	u.t.Helper()
	out, err := u.call(*waitTimeout, u.name, command)
	require.NoError(u.t, err, "%s: %s", command, out)
	return out
}

// TestCommandsOfTenants runs every command in each role, in the user's namespace and in another.
func TestCommandsOfTenants(t *testing.T) {
	b, system := newBackup(t), newLocalSpace(t)
	system.backedClass(b, "")
	s, other := system.neighbor("own"), system.neighbor("other")
	for _, in := range []*space{s, other} {
		in.applyBacked(statefulSet("db", 1, idleContainer()), system.name, "")
	}
	for _, in := range []*space{s, other} {
		in.ready("db-0")
		in.inSync("data-db-0", 3)
		in.mustRemora("snapshot", "create", "data-db-0", "--name=first")
	}
	class := system.storageClass("backed", "volumeBindingMode: WaitForFirstConsumer, parameters: {class: "+system.name+"}")
	const view, edit, administrator = 0, 1, 3
	roles := []string{"view", "edit", "admin"}
	commands := map[string]int{ // the first role that may run each
		"capacity": view, "top -A --once": view, "class apply replicated --dry-run": administrator, "trace path data-db-0 1": edit,
		"doctor": view, "doctor --bundle b.tar.gz": view, "status": view, "undelete": view, "standby status": view,
		"snapshot list": view, "snapshot show data-db-0@first": view, "snapshot coverage": view, "snapshot move": view,
		"verify data-db-0": edit, "grow data-db-0 9Gi": edit, "top --once": edit, "trace --once": edit, "warm data-db-0": edit,
		"trace rule data-db-0 slow": edit, "snapshot create data-db-0 --name=ROLE": edit, "snapshot delete data-db-0@ROLE": edit,
		"snapshot diff data-db-0@first data-db-0@first": edit, "restore data-db-0@first --to a-ROLE --storage-class " + class: edit,
		"snapshot restore data-db-0@first --to b-ROLE --storage-class " + class: edit,
		"snapshot revert data-db-0@missing":                                     edit, "claim missing": edit, "standby promote missing": edit,
		"standby demote missing": edit, "standby forget missing --discard": edit, "ui --listen=missing": edit,
		"adopt": administrator, "accept-loss data-db-0 --accept-data-loss": administrator, "drain-check n1": administrator,
		"evacuate n1": administrator, "move data-db-0 --from n1 --to n2": administrator, "rebalance --dry-run": administrator,
		"selftest": administrator, "migrate missing --to remora": administrator, "class allow-block replicated x": administrator,
	}
	for _, name := range s.documentedCommands() {
		assert.True(t, slices.ContainsFunc(slices.Collect(maps.Keys(commands)), func(c string) bool { return strings.HasPrefix(c+" ", name+" ") }),
			"add %q to this test", name)
	}
	for rank, role := range roles {
		u := s.tenant(role)
		for _, command := range slices.Sorted(maps.Keys(commands)) {
			for _, namespace := range []string{s.name, other.name} {
				out, err := u.call(time.Minute, namespace, strings.ReplaceAll(command, "ROLE", role))
				what := fmt.Sprintf("%s runs %q in %s: %v\n%s", role, command, namespace, err, out)
				assert.NotRegexp(t, `(?i)forbidden|cannot \w+ resource`, out, what)
				assert.NotContains(t, out, other.object("data-db-0").ID(), what)
				if namespace == s.name && rank >= commands[command] || command == "snapshot move" { // which shows only classes
					assert.NotContains(t, out, "you may not", what)
					assert.NotContains(t, out, other.name, what)
					assert.True(t, err == nil || strings.Contains(command, "missing"), what)
				} else {
					assert.Error(t, err, what)
					assert.True(t, strings.Contains(out, "fix: ") || strings.Contains(command, "missing"), what)
				}
			}
		}
	}
}

// documentedCommands returns the commands of kubectl remora that have no subcommands.
func (s *space) documentedCommands(path ...string) (all []string) {
	help, err := s.k.runProgram(s.t.Context(), filepath.Join(s.k.root, "bin", "kubectl-remora"), "", append(path, "--help")...)
	require.NoError(s.t, err)
	_, list, _ := strings.Cut(help, "Commands:\n")
	for _, m := range regexp.MustCompile(`(?m)^  ([a-z][a-z-]+)  +[A-Z]`).FindAllStringSubmatch(list, -1) {
		if !slices.Contains([]string{"help", "completion", "version"}, m[1]) {
			all = append(all, s.documentedCommands(append(slices.Clone(path), m[1])...)...)
		}
	}
	if len(all) == 0 {
		return []string{strings.Join(path, " ")}
	}
	return all
}

// TestSelfService takes an annotated volume through its life with only the role edit.
func TestSelfService(t *testing.T) {
	b, system := newBackup(t), newLocalSpace(t)
	system.backedClass(b, "")
	s := system.neighbor("own")
	s.annotateNamespace(v1alpha1.AnnotationBudget, "10Gi")
	s.applyBacked(statefulSet("db", 1, idleContainer()), system.name, "")
	s.ready("db-0")
	s.inSync("data-db-0", 3)
	u, id := s.tenant("edit"), s.object("data-db-0").ID()
	as := func(args ...string) string { return s.kubectl(append([]string{"--kubeconfig", u.config}, args...)...) }
	s.until("the replicas' states", func() bool { return strings.Count(u.must("status"), "InSync") == 3 })
	require.Contains(t, u.must("doctor"), "8Gi of the allowed 10Gi")
	u.must("verify data-db-0")

	out, err := u.call(time.Minute, s.name, "grow data-db-0 11Gi")
	require.Error(t, err)
	require.Contains(t, out, "budget")
	u.must("grow data-db-0 9Gi")
	require.EqualValues(t, 9<<30, s.object("data-db-0").Spec.Size)

	s.apply(barePod("more", annotated("data"), "", idleContainer()))
	s.awaitEvent("more", "WaitingForVolume", "budget")
	out, err = u.call(time.Minute, s.name, "doctor")
	require.Error(t, err, out)
	require.Contains(t, out, "pod "+s.name+"/more")
	as("delete", "pod", "more")

	as("debug", "db-0", "--copy-to=copy", "--container=app", "--profile=restricted", "--", "tools", "wait")
	s.ready("copy")
	as("delete", "pod", "copy")
	require.Equal(t, "volume.remora.dev/data-db-0\n", as("get", "volumes.remora.dev", "-o=name"))

	s.inPod("db-0", "echo first >/data/file; sync /data/file")
	u.must("snapshot create data-db-0 --name=first")
	s.inPod("db-0", "echo second >/data/file; sync /data/file")
	as("delete", "statefulset", "db", "--cascade=foreground")
	u.must("snapshot revert data-db-0@first")
	as("delete", "volumes.remora.dev", "data-db-0")
	s.until("the deleted volume to be listed", func() bool { return strings.Contains(u.must("undelete"), id) })
	u.must("undelete data-db-0")
	u.must("claim data-db-0 data")
	s.apply(barePod("reader", "", usesClaim("data"), idleContainer()))
	s.ready("reader")
	require.Equal(t, "first\n", s.inPod("reader", "cat /data/file"))
}
