package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/authority"
)

// fixtures lists the kinds of stored data. Large content is unencrypted and repetitive, so that it compresses.
var fixtures = []fixture{
	{"files", firstRelease, writeFilesFixture, verifyFilesFixture},
	blockFixture("ext4"),
	blockFixture("xfs"),
	{"bucket", tieringRelease, writeBucketFixture, verifyBucketFixture},
	{"cold", tieringRelease, writeColdFixture, verifyColdFixture},
	{"rolled-back", tieringRelease, writeRolledBackFixture, verifyRolledBackFixture},
	{"seal-file", sharingRelease, writeSealFileFixture, verifySealFileFixture},
	{"shared", sharingRelease, writeSharedFixture, verifySharedFixture},
	{"standby", sharingRelease, writeStandbyFixture, verifyStandbyFixture},
	{"raw", sharingRelease, writeRawFixture, verifyRawFixture},
	{"paged", lastRelease, writePagedFixture, verifyPagedFixture},
}

// populate creates every kind of file in a new directory. The last files are only in the journal.
const populate = `mkdir -p tree/many tree/acl; cd tree
	seq 100 >inline; seq 700 >small; : >empty; ln small link; ln -s small symlink
	mknod character c 1 3; mknod block b 259 70000; mkfifo fifo
	setfacl -m u:1000:rx small; setfacl -d -m u:1000:rx acl; echo inherits >acl/inherits
	setfattr -n user.note -v value inline acl; chown 1000:2000 inline; chmod 4754 inline
	for n in $(seq 5); do : >many/$(printf %0200d $n); done
	for at in 0 255 2097152; do seq 1100 | dd of=sparse bs=4K seek=$at conv=notrunc status=none; done
	fallocate -p -o 1000 -l 4000 sparse
	sync .; echo journaled >late; mv late renamed; seq 700 >../file; sync ../file`

func (s *scene) inventoryOf(mount string) string {
	return withoutSmallBlockCounts(s.worker("", "inventory", mount).run(time.Minute))
}

// The fixture "files" has a volume with one replica and one with three, whose journals are not replayed.
func writeFilesFixture(s *scene) {
	s.run("dev", twoVolumeManifest)
	for _, mount := range s.bothMounts() {
		s.program("", nil, "sh", "-ec", `cd "$0"; seq 700 >before`, mount).run(time.Minute)
	}
	s.stop() // makes a checkpoint
	s.startAgain()
	for _, mount := range s.bothMounts() {
		s.program("", nil, "sh", "-ec", `cd "$0"; `+populate, mount).run(time.Minute)
		s.record(filepath.Base(mount), s.inventoryOf(mount))
	}
	s.kill()
}

func verifyFilesFixture(s *scene) {
	s.requireIntact()
	s.run("dev", twoVolumeManifest)
	for _, mount := range s.bothMounts() {
		s.expect(filepath.Base(mount), s.inventoryOf(mount))
	}
	s.verifyReplicas("copies-db-0")
	s.requireWritable()
}

// overwrite changes the first blocks of a file in place, and prints its checksum.
func overwrite(text string, bytes int) string {
	return fmt.Sprintf("yes %s | head -c %d | dd of=file bs=64k conv=notrunc,fsync status=none; sync .; cksum <file", text, bytes)
}

// requireRestored restores data-db-0 from only the bucket and the volume key, and compares it.
func (s *scene) requireRestored(manifest, name string, source ...string) {
	s.t.Helper()
	args := []string{"restore", "--to", "data-db-0", "--dir", s.path("restored-" + name), s.bucket.flag()}
	if key := s.path("dev/keys/default/data-db-0.key"); exists(key) {
		args = append(args, "--key", key)
	} else {
		o, err := authority.Files{Dir: s.path("dev/volumes/default")}.Get(s.t.Context(), "data-db-0")
		require.NoError(s.t, err)
		args = append(args, "--id", o.UID)
	}
	s.remora(append(args, source...)...)
	s.requireContent("restored-"+name, manifest, name)
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

func (s *scene) requireContent(dir, manifest, name string) {
	s.t.Helper()
	s.run(dir, manifest)
	s.expect(name, s.inVolume(readFile))
	s.stop()
}

// blockFixture has a killed block-backed volume with a stored snapshot, and a frozen state that waits for
// the bucket.
func blockFixture(fs string) fixture {
	manifest := withFS(smallWithClass(`{replicas: 1, sealing: "off"}`), fs)
	write := func(s *scene) {
		s.serveBucket()
		s.run("dev", manifest)
		s.record("stored", s.inVolume(overwrite("stored", 3<<20)))
		s.remora("snapshot", "create", "data-db-0", "--name", "stored", "--dir", s.dir)
		s.record("frozen", s.inVolume(overwrite("frozen", 1<<20)))
		s.bucket.process.kill()
		s.remora("snapshot", "create", "data-db-0", "--name", "frozen", "--no-wait", "--dir", s.dir)
		s.record("live", s.inVolume(overwrite("live", 2<<20)))
		s.kill()
	}
	verify := func(s *scene) {
		report := s.requireIntact()
		require.Contains(s.t, report, "clean after journal replay")
		require.Contains(s.t, report, "frozen: waiting for upload to the bucket")
		s.serveBucket()
		s.run("dev", manifest)
		s.expect("live", s.inVolume(readFile))
		require.Eventually(s.t, func() bool {
			return !strings.Contains(s.remora("snapshot", "list", "data-db-0", "--dir", s.dir), "waiting")
		}, startLimit, 100*time.Millisecond)
		s.remora("bucket", "verify", "data-db-0", "--dir", s.dir)
		s.requireWritable()
		s.requireRestored(manifest, "stored", "data-db-0@stored")
		s.requireRestored(manifest, "frozen", "data-db-0@frozen")
	}
	return fixture{fs, tieringRelease, write, verify}
}

// The fixture "bucket" has a group snapshot, a shipped log, a key that a recovery key wraps, a lazy restore
// that has downloaded nothing, and an encrypted frozen state.
func writeBucketFixture(s *scene) {
	s.serveBucket()
	public, _, _ := strings.Cut(s.remora("key", "new", s.path("recovery.key")), "\n")
	s.record("public", public)
	s.run("dev", s.recoverable("ship: 1s, "))
	s.waitForShippedLog(time.Time{})
	s.record("grouped", s.inVolume(overwrite("grouped", 40_000)))
	s.remora("snapshot", "group", "create", "monday", "--volume=data", "--dir", s.dir)
	s.remora("restore", "data-db-0@monday", "--lazy", "--to", "data-db-0", "--dir", s.path("lazy"),
		"--key", s.path("dev/keys/default/data-db-0.key"), s.bucket.flag())
	s.record("shipped", s.inVolume(overwrite("shipped", 20_000)))
	s.record("time", time.Now().Format(time.RFC3339Nano))
	s.record("frozen", s.inVolume(overwrite("frozen", 10_000)))
	s.waitForShippedLog(time.Now())
	s.bucket.process.kill()
	s.remora("snapshot", "create", "data-db-0", "--name", "frozen", "--no-wait", "--dir", s.dir)
	s.record("live", s.inVolume(overwrite("live", 5_000)))
	s.kill()
}

func (s *scene) recoverable(settings string) string {
	return smallWithClass(fmt.Sprintf("{replicas: 1, %sbucket: {recoveryKey: %s}}", settings, s.recorded("public")))
}

func verifyBucketFixture(s *scene) {
	s.requireIntact()
	s.serveBucket()
	plain := smallWithClass("{}")
	s.requireRestored(plain, "shipped", "data-db-0", "--at", s.recorded("time")) // before shipKeep removes the log

	s.run("dev", s.recoverable("ship: 1s, "))
	s.expect("live", s.inVolume(readFile))
	s.remora("snapshot", "create", "data-db-0", "--name", "today", "--dir", s.dir)
	s.remora("bucket", "gc", "data-db-0", "--now", "--dir", s.dir)
	s.remora("bucket", "verify", "data-db-0", "--dir", s.dir)
	s.requireWritable()
	s.requireRestored(plain, "frozen", "data-db-0@frozen")
	s.requireRestored(plain, "live", "data-db-0@today")
	s.requireContent("lazy", plain, "grouped")

	s.remora("key", "recover", s.path("recovery.key"), s.bucket.flag(), "--dir", s.path("recovered"))
	fromGroup := strings.Replace(s.recoverable(""), "annotations:", "annotations:\n        data.remora.dev/from: '@monday'", 1)
	s.requireContent("recovered", fromGroup, "grouped")
}

// The fixture "cold" has a replica that has evicted a part of its data.
var coldFixtureManifest = smallWithClass(`{replicas: 1, evictAbove: 16Mi, sealing: "off"}`)

func writeColdFixture(s *scene) {
	s.serveBucket()
	s.run("dev", coldFixtureManifest)
	s.record("file", s.inVolume(`for n in $(seq 24); do yes $n | head -c 1M; done >file; sync file .; cksum <file`))
	s.waitForArenaSize(17)
	s.kill()
}

func verifyColdFixture(s *scene) {
	require.Contains(s.t, s.requireIntact(), "bytes are evicted")
	s.serveBucket()
	s.run("dev", coldFixtureManifest)
	s.expect("file", s.inVolume(readFile))
	s.remora("bucket", "verify", "data-db-0", "--dir", s.dir)
	s.requireWritable()
}

// The fixture "seal-file" has a killed replica in disk format 2.
var sealFileManifest = strings.Replace(withClass(`{replicas: 1, sealing: "off"}`), "20Gi", "2Gi", 1)

func writeSealFileFixture(s *scene) {
	s.run("dev", sealFileManifest)
	s.inVolume(overwrite("before", 2<<20))
	// A replica converts at 1 GiB, and keeps its format when it shrinks.
	s.inVolume("yes | dd of=ballast bs=1M count=1024 iflag=fullblock oflag=direct conv=fsync status=none")
	require.Eventually(s.t, func() bool {
		log, _ := os.ReadFile(filepath.Join(s.dir, "logs", "db-0.log"))
		return strings.Contains(string(log), "finished moving the replica's seals")
	}, 5*time.Minute, 20*time.Millisecond)
	s.inVolume("rm ballast; sync .")
	require.Eventually(s.t, func() bool { return s.replicaMiB() < 8 }, 5*time.Minute, 100*time.Millisecond)
	s.stop()
	s.startAgain()
	s.record("file", s.inVolume(overwrite("after", 300_000)))
	s.kill()
}

func verifySealFileFixture(s *scene) {
	s.awaitSealFiles(1)
	s.requireIntact()
	s.run("dev", sealFileManifest)
	s.expect("file", s.inVolume(readFile))
	s.requireWritable()
}

// The fixture "shared" has a shared volume that was killed while a client held a lock and a deleted file.
func writeSharedFixture(s *scene) {
	s.run("dev", releasedSharedManifest)
	s.inSync("db-0")
	s.inSharedPod(1, "seq 100 >deleted; exec 3<deleted 4>lock; rm deleted; flock 4; echo open; read go").dialog().expect("open")
	s.inVolume(populate)
	s.record("tree", s.inventoryOf(s.mount("db-0")+"/tree"))
	s.kill()
}

func verifySharedFixture(s *scene) {
	s.requireIntact()
	s.run("dev", releasedSharedManifest)
	s.expect("tree", s.inventoryOf(s.mount("db-2")+"/tree"))
	s.inSharedPod(0, "flock lock true").run(2 * time.Minute)
	s.requireWritable()
}

// The fixture "standby" has the catalog of an active site, which was lost.
var standbyManifest = smallWithClass("{replicas: 1, ship: 1s, standby: {lease: 10s}}")

func writeStandbyFixture(s *scene) {
	s.serveBucket()
	s.run("dev", standbyManifest)
	s.record("monday", s.inVolume(overwrite("monday", 40_000)))
	s.remora("snapshot", "create", "data-db-0", "--name", "monday", "--dir", s.dir)
	s.record("shipped", s.inVolume(overwrite("shipped", 10_000)))
	s.waitForShippedLog(time.Now())
	s.kill()
	objects, err := json.Marshal(s.bucket.objects())
	require.NoError(s.t, err)
	s.record("objects", string(objects))
}

func verifyStandbyFixture(s *scene) {
	s.serveBucket()
	objects, err := json.Marshal(s.bucket.objects())
	require.NoError(s.t, err)
	s.expect("objects", string(objects))
	s.remora("standby", "promote", "data-db-0", "--force", "--dir", s.path("west"),
		"--key", s.path("dev/keys/default/data-db-0.key"), s.bucket.flag())
	s.run("west", standbyManifest)
	s.expect("shipped", s.inVolume(readFile))
	s.remora("bucket", "verify", "data-db-0", "--dir", s.dir)
	s.requireWritable()
	s.requireRestored(smallWithClass("{}"), "monday", "data-db-0@monday")
}

// The fixture "raw" has the disk of a raw device whose sidecar was killed.
const readDevice = "dd if=device bs=1M iflag=direct status=none | cksum"

func (s *scene) onRawDisk(scripts ...string) (output string) {
	s.program("", nil, "sh", "-ec", `mkdir -p "$0"; cd "$0"; mkdir -p nodes/node-0/default volumes/default keys/default; touch device`,
		s.dir).run(time.Minute)
	defer s.publishRawDisk()()
	defer s.startRawSidecar(s.binary, fmt.Sprint("pod-", time.Now().UnixNano())).kill()
	return s.program("", nil, "sh", "-ec", `cd "$0"; `+strings.Join(scripts, "; "), s.dir).run(time.Minute)
}

const writeDevice = "seq 9000 | dd of=device bs=1M seek=%d oflag=seek_bytes conv=notrunc,fsync status=none"

func writeRawFixture(s *scene) {
	s.record("device", s.onRawDisk(fmt.Sprintf(writeDevice, 1<<20-512), "fallocate -p -o 1028K -l 8K device", "sync device", readDevice))
}

func verifyRawFixture(s *scene) {
	require.Contains(s.t, s.requireIntact(), "the content of a raw device")
	s.expect("device", s.onRawDisk(readDevice))
	want := s.onRawDisk(fmt.Sprintf(writeDevice, 1<<20+100), readDevice)
	require.NotEqual(s.t, s.recorded("device"), want)
	require.Equal(s.t, want, s.onRawDisk(readDevice))
	s.requireIntact()
}

// The fixture "paged" has a snapshot with a paged manifest.
func writePagedFixture(s *scene) {
	s.serveBucket()
	s.instance = startProgram(s.t, s.binary, s.dir, smallWithClass("{}"), s.bucket.flag(), "--sidecar-arg=--inline-manifest-bytes=200")
	s.record("paged", s.inVolume(overwrite("paged", 40_000)))
	s.remora("snapshot", "create", "data-db-0", "--name", "paged", "--dir", s.dir)
	s.stop()
}

func verifyPagedFixture(s *scene) {
	s.serveBucket()
	s.run("dev", smallWithClass("{}"))
	require.Contains(s.t, s.remora("snapshot", "list", "data-db-0", "-o", "json", "--dir", s.dir), `"paged": true`)
	s.remora("bucket", "verify", "data-db-0", "--dir", s.dir)
	s.requireWritable()
	s.requireRestored(smallWithClass("{}"), "paged", "data-db-0@paged")
}

// The fixture "rolled-back" has a frozen state whose blocks the first release, which does not know frozen
// states, has overwritten. The snapshot must be dropped, and not uploaded with wrong data.
func writeRolledBackFixture(s *scene) {
	s.serveBucket()
	s.run("dev", smallWithClass("{}"))
	s.inVolume(overwrite("frozen", 20_000))
	s.bucket.process.kill()
	s.remora("snapshot", "create", "data-db-0", "--name", "frozen", "--no-wait", "--dir", s.dir)
	s.stop()
	s.instance = startProgram(s.t, releasedBinary(s.t, firstRelease), s.dir, smallWithClass("{}"))
	s.record("live", s.inVolume(overwrite("live", 10_000)))
	s.stop()
}

func verifyRolledBackFixture(s *scene) {
	s.serveBucket()
	s.run("dev", smallWithClass("{}"))
	s.expect("live", s.inVolume(readFile))
	s.remora("snapshot", "create", "data-db-0", "--name", "today", "--dir", s.dir)
	require.Equal(s.t, "today\n", s.inVolume("ls .snapshots"))
	s.requireWritable()
}
