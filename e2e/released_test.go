package e2e

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/longtest"
)

// release is a commit that counts as released: what its binary stored must open in every later one,
// and its replicas must work beside later ones.
type release struct {
	commit string
	build  func() (binary string, err error) // builds once for all tests
}

var (
	// firstRelease has file volumes and replication.
	firstRelease = newRelease("422d8e985fabaddabd2e92e9b972e4e5045a221f")
	// tieringRelease adds block volumes and everything that uses a bucket.
	tieringRelease = newRelease("05cf93a0362c3011d9b95b98d44ed808ee78d911")
)

func newRelease(commit string) release {
	return release{commit, sync.OnceValues(func() (string, error) { return buildCommit(commit) })}
}

// buildCommit builds the binary of a commit from this repository's own history.
func buildCommit(commit string) (program string, err error) {
	dir := filepath.Join(programs.Base, "released-"+commit[:7])
	archive, program := dir+".tar", filepath.Join(dir, "remora")
	// The tests may run as another user than the one that owns the clone.
	git := func(args ...string) error {
		return command("", "git", append([]string{"-c", "safe.directory=*"}, args...)...)
	}
	if err := git("cat-file", "-e", commit+"^{commit}"); err != nil {
		return "", fmt.Errorf("the history of this clone does not have commit %s, whose program the test builds; run `git fetch --unshallow origin` "+
			"(or `git fetch origin %s`) in it, and the test again: %w", commit, commit, err)
	}
	return program, errors.Join(os.Mkdir(dir, 0o755), git("-C", "..", "archive", "-o", archive, commit), command(dir, "tar", "-xf", archive),
		command(dir, "env", "CGO_ENABLED=0", "go", "build", "-trimpath", "-buildvcs=false", "-o", program, "./cmd/remora"))
}

func command(dir, name string, args ...string) error {
	cmd := exec.Command(name, args...)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", strings.Join(cmd.Args, " "), err, out)
	}
	return nil
}

func (r release) binary(t *testing.T) string {
	t.Helper()
	needRoot(t)
	program, err := r.build()
	require.NoError(t, err)
	return program
}

// releasedProgram is the binary of the first release.
func releasedProgram(t *testing.T) string { return firstRelease.binary(t) }

// eachRelease runs a test with the binary of each release, in parallel.
func eachRelease(t *testing.T, test func(t *testing.T, old string)) {
	for _, r := range []release{firstRelease, tieringRelease} {
		t.Run(r.commit[:7], func(t *testing.T) {
			t.Parallel()
			test(t, r.binary(t))
		})
	}
}

// startProgram is start with another program than the one under test, sidecars included. It has the
// credentials of a localBucket.
func startProgram(t *testing.T, program, dir, manifest string, args ...string) *instance {
	t.Helper()
	p := programs
	p.Remora, p.Env = program, localCredentials
	dev := p.Start(t, dir, manifest, args...)
	return &instance{t: t, dir: dir, args: dev.Args, out: dev.Out, supervised: dev}
}

// withCopies is a pod with a volume "data" of one copy, and a volume "copies" of three.
var twoVolumeManifest = strings.NewReplacer(
	"remora.dev/volumes: data", "remora.dev/volumes: data, copies\n        copies.remora.dev/size: 1Gi\n        copies.remora.dev/class: replicated",
	"mountPath: /data}", "mountPath: /data}, {name: copies, mountPath: /copies}").Replace(statefulSet(1, "1Gi"))

// everything makes one of each kind of file in a new directory of both volumes, and returns all that can be seen of both volumes.
func (i *instance) populateVolumes(dir string) string {
	i.t.Helper()
	for n, mount := range i.bothMounts() {
		i.program("", nil, "mkdir", filepath.Join(mount, dir)).run(time.Minute)
		i.worker("", "tree", filepath.Join(mount, dir), fmt.Sprint(n+1)).run(time.Minute)
		i.worker("", "kinds", filepath.Join(mount, dir)).run(time.Minute)
		i.worker("", "unlinked", filepath.Join(mount, dir, "unlinked")).dialog().expect("unlinked") // open, and without a name, until the end
		i.program("", nil, "sync", "-f", mount).run(time.Minute)
		i.worker("", "stream-some", filepath.Join(mount, dir)).run(time.Minute) // not synced: only the journals have it
	}
	return i.inventory()
}

func (i *instance) bothMounts() []string {
	return []string{i.mount("db-0"), filepath.Join(filepath.Dir(i.mount("db-0")), "copies")}
}

// fewBlocks is an inventory without the blocks of files that have one or none: the first release says 0 of a file that is all hole, and today's 1.
func withoutSmallBlockCounts(inventory string) string {
	return smallBlockCount.ReplaceAllString(inventory, " ")
}

var smallBlockCount = regexp.MustCompile(` blocks=[01] `)

func (i *instance) inventory() string {
	i.t.Helper()
	all := ""
	for _, mount := range i.bothMounts() {
		all += withoutSmallBlockCounts(i.worker("", "inventory", mount).run(time.Minute))
	}
	return all
}

// TestReleasedDataOpens: what the released program stored is there in today's, every byte and attribute, after both were killed in the middle:
// so their journals are read, too. And the way back: what today's program stored opens with the released one.
func TestReleasedDataOpens(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	eachRelease(t, releasedDataOpens)
}

func releasedDataOpens(t *testing.T, old string) {
	dir := filepath.Join(tempDir(t), "dev")
	i := startProgram(t, old, dir, twoVolumeManifest)
	want := i.populateVolumes("released")
	require.True(t, i.end(syscall.SIGKILL)) // and all its sidecars
	i.requireIntact()

	i = startProgram(t, programs.Remora, dir, twoVolumeManifest)
	require.Equal(t, want, i.inventory(), "today's program, after the death of the released one")
	i.verifyReplicas("copies-db-0")
	want = i.populateVolumes("today")
	require.True(t, i.end(syscall.SIGKILL))

	i = startProgram(t, old, dir, twoVolumeManifest)
	require.Equal(t, want, i.inventory(), "the released program, after the death of today's")
	i.stop()
	i.program("", nil, programs.Remora, "check", dir).run(time.Minute)
	i = startProgram(t, programs.Remora, dir, twoVolumeManifest)
	require.Equal(t, want, i.inventory(), "today's program, after the released one has ended")
}

// TestReleasedReplicasBesideTodays: the processes of a volume with three copies are exchanged one after another, by today's program and by the
// released one, while programs write, sync, and have files open. Each version leads, follows, and fills a new copy from the other's.
func TestMixedVersionReplicas(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	eachRelease(t, mixedVersionReplicas)
}

func mixedVersionReplicas(t *testing.T, old string) {
	dir := tempDir(t)
	for _, c := range []struct {
		name, from, to string
		ownerFirst     bool
	}{{"forward", old, programs.Remora, false}, {"back", programs.Remora, old, true}} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			i := startProgram(t, c.from, filepath.Join(dir, c.name), replicated(1))
			i.inSync("db-0")
			tree := filepath.Join(i.mount("db-0"), "tree")
			i.program("", nil, "mkdir", tree).run(time.Minute)
			i.worker("", "tree", tree, "1").run(time.Minute)
			want := withoutSmallBlockCounts(i.worker("", "inventory", tree).run(time.Minute))
			open := i.worker("", "unlinked", i.mount("db-0")+"/file").dialog()
			open.expect("unlinked")
			l := i.ledger("db-0")
			upgradePod := func(pod string) {
				t.Helper()
				l.waitForAcks(20)
				i.upgrade(pod, "--binary", c.to).run(time.Minute)
				l.waitForAcks(20)
				i.inSync("db-0")
			}
			if c.ownerFirst {
				upgradePod("db-0")
			}
			upgradePod("keeper-node-1")
			i.dev("fail-node", "node-2").run(2 * time.Minute) // another copy is filled, by a group of both
			l.waitForAcks(20)
			i.inSync("db-0")
			if !c.ownerFirst {
				upgradePod("db-0")
			}
			i.killSidecar("db-0")
			l.waitForAcks(20)
			open.send("go on")
			open.expect("used")
			open.send("go on")
			open.ok(time.Minute)
			require.Equal(t, want, withoutSmallBlockCounts(i.worker("", "inventory", tree).run(time.Minute)))
			l.check()
			i.stop()
			i.program("", nil, programs.Remora, "check", i.dir).run(time.Minute)
		})
	}
}
