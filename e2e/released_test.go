package e2e

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/e2e/supervisor"
	"github.com/remora-storage/remora/internal/longtest"
	"github.com/remora-storage/remora/sidecar/session/holder"
)

// The released commits. Every later binary must open the data that they stored.
const (
	// firstRelease has file volumes and replication.
	firstRelease = "422d8e9"
	// tieringRelease adds block volumes and everything that uses a bucket.
	tieringRelease = "05cf93a"
	// claimsRelease adds claims, clones, eviction by age and keys that a key service wraps.
	claimsRelease = "78c6fe2b"
	// sharingRelease adds disk format 2, shared volumes, standbys, raw disks and the local bucket.
	sharingRelease = "4be76229"
	// lastRelease adds caching on shared volumes, and paged manifests. The current binary must also
	// run beside it.
	lastRelease = "fb41f930"
)

// releases lists all releases, oldest first.
var releases = []string{firstRelease, tieringRelease, claimsRelease, sharingRelease, lastRelease}

// releasedBinary builds the binary of a release, unless it is cached.
func releasedBinary(t *testing.T, commit string) string {
	t.Helper()
	needRoot(t)
	program, err := supervisor.Released(t.Context(), commit)
	require.NoError(t, err)
	return program
}

// startProgram is like start, but runs the given binary as the supervisor and its sidecars. It
// passes the credentials of a localBucket.
func startProgram(t *testing.T, program, dir, manifest string, args ...string) *instance {
	t.Helper()
	p := programs
	p.Remora, p.Env = program, localCredentials
	// A release does not recognize the fuseblk mount of a killed supervisor, and tells the user to unmount it.
	if _, err := os.Stat(dir); err == nil && program != programs.Remora {
		_, err := holder.Sweep(dir, slog.New(slog.DiscardHandler))
		require.NoError(t, err)
	}
	dev := p.Start(t, dir, manifest, args...)
	return &instance{t: t, dir: dir, args: dev.Args, out: dev.Out, supervised: dev}
}

// twoVolumeManifest is a pod with two volumes: "data" has one replica, and "copies" has three.
var twoVolumeManifest = strings.NewReplacer(
	"remora.dev/volumes: data", "remora.dev/volumes: data, copies\n        copies.remora.dev/size: 1Gi\n        copies.remora.dev/class: replicated",
	"mountPath: /data}", "mountPath: /data}, {name: copies, mountPath: /copies}").Replace(statefulSet(1, "1Gi"))

// populateVolumes creates every kind of file in a new directory of both volumes, and returns the
// inventory of both volumes.
func (i *instance) populateVolumes(dir string) string {
	i.t.Helper()
	for n, mount := range i.bothMounts() {
		i.program("", nil, "mkdir", filepath.Join(mount, dir)).run(time.Minute)
		i.worker("", "tree", filepath.Join(mount, dir), fmt.Sprint(n+1)).run(time.Minute)
		i.worker("", "kinds", filepath.Join(mount, dir)).run(time.Minute)
		// This worker keeps an unlinked file open until the test ends.
		i.worker("", "unlinked", filepath.Join(mount, dir, "unlinked")).dialog().expect("unlinked")
		i.program("", nil, "sync", "-f", mount).run(time.Minute)
		// These files are not synced, so they exist only in the journals.
		i.worker("", "stream-some", filepath.Join(mount, dir)).run(time.Minute)
	}
	return i.inventory()
}

func (i *instance) bothMounts() []string {
	return []string{i.mount("db-0"), filepath.Join(filepath.Dir(i.mount("db-0")), "copies")}
}

// withoutSmallBlockCounts removes block counts of 0 and 1 from an inventory. For a fully sparse
// file, the first release reports 0 blocks and the current version reports 1.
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

// TestReleasedDataOpens checks that the current binary reads every byte and attribute that the
// last release stored, and the reverse. Each binary is killed while running, so that the other
// must also replay its journals.
func TestReleasedDataOpens(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	old, dir := releasedBinary(t, lastRelease), filepath.Join(tempDir(t), "dev")
	i := startProgram(t, old, dir, twoVolumeManifest)
	want := i.populateVolumes("released")
	require.True(t, i.end(syscall.SIGKILL)) // also kills the sidecars
	i.requireIntact()

	i = startProgram(t, programs.Remora, dir, twoVolumeManifest)
	require.Equal(t, want, i.inventory(), "current binary, after the released binary was killed")
	i.verifyReplicas("copies-db-0")
	want = i.populateVolumes("today")
	require.True(t, i.end(syscall.SIGKILL))

	i = startProgram(t, old, dir, twoVolumeManifest)
	require.Equal(t, want, i.inventory(), "released binary, after the current binary was killed")
	i.stop()
	i.program("", nil, programs.Remora, "check", dir).run(time.Minute)
	i = startProgram(t, programs.Remora, dir, twoVolumeManifest)
	require.Equal(t, want, i.inventory(), "current binary, after the released binary was stopped")
}

// TestMixedVersionReplicas upgrades and downgrades the processes of a three-replica volume one at a
// time, while applications write, sync and hold files open. Each version acts as leader and as
// follower, and rebuilds a new replica from the other version.
func TestMixedVersionReplicas(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	old, dir := releasedBinary(t, lastRelease), tempDir(t)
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
			// The mixed-version replica group now rebuilds a new replica.
			i.dev("fail-node", "node-2").run(2 * time.Minute)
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
