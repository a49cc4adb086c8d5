package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/longtest"
)

// fixtureRoot has a directory for each release, with one archive for each fixture. The archives never change.
const fixtureRoot = "testdata/stored"

// fixture is a kind of data that a release has stored.
type fixture struct {
	name   string
	since  string       // the first release that can write it
	write  func(*scene) // runs the release, and records what it must contain
	verify func(*scene) // runs the current binary
}

// scene is the directory of a fixture: the dev directory "dev", the bucket "bucket", the recorded results in
// "expected", and whatever else the fixture needs.
type scene struct {
	*instance // the supervisor that was started last
	root      string
	binary    string
	bucket    *bucketServer
}

func newScene(t *testing.T, binary string) *scene {
	s := &scene{instance: withoutSupervisor(t), binary: binary, bucket: newBucketServer(t)}
	s.root = s.dir
	s.dir, s.bucket.dir = s.path("dev"), s.path("bucket")
	return s
}

func (s *scene) path(name string) string { return filepath.Join(s.root, name) }

// run starts a supervisor in a dev directory of the scene, with the bucket if that is served.
func (s *scene) run(dir, manifest string) {
	var args []string
	if s.bucket.process != nil {
		args = []string{s.bucket.flag()}
	}
	s.instance = startProgram(s.t, s.binary, s.path(dir), manifest, args...)
}

// serveBucket starts the bucket's server. The releases before the local bucket use that of sharingRelease.
func (s *scene) serveBucket() {
	binary := s.binary
	if exec.Command(binary, "bucket", "serve", "--dir", "x", "--help").Run() != nil {
		binary = releasedBinary(s.t, sharingRelease)
	}
	require.NoError(s.t, os.MkdirAll(s.bucket.dir, 0o700))
	s.bucket.switchTo(binary)
}

func (s *scene) kill() { require.True(s.t, s.end(syscall.SIGKILL)) }

// remora runs a command of the scene's binary, which needs no supervisor.
func (s *scene) remora(args ...string) string {
	return s.program("", localCredentials, s.binary, args...).run(5 * time.Minute)
}

func (s *scene) record(name, result string) {
	require.NoError(s.t, os.MkdirAll(s.path("expected"), 0o755))
	require.NoError(s.t, os.WriteFile(s.path("expected/"+name), []byte(result), 0o644))
}

func (s *scene) recorded(name string) string {
	result, err := os.ReadFile(s.path("expected/" + name))
	require.NoError(s.t, err)
	return string(result)
}

func (s *scene) expect(name, result string) {
	s.t.Helper()
	require.Equal(s.t, s.recorded(name), result, name)
}

// requireWritable writes to the volume "data", restarts it, and checks the content and the replicas.
func (s *scene) requireWritable() {
	s.t.Helper()
	want := s.inVolume("seq 200000 | dd of=file conv=notrunc,fsync status=none; sync .; cksum <file")
	s.stop()
	s.requireIntact()
	s.startAgain()
	require.Equal(s.t, want, s.inVolume(readFile))
	s.stop()
}

// TestStoredFixtures opens what each release has stored, compares it with what that release recorded, and
// writes to it.
func TestStoredFixtures(t *testing.T) {
	longtest.Skip(t)
	needRoot(t)
	t.Parallel()
	for _, release := range releases {
		for _, f := range fixturesSince(release) {
			t.Run(release+"/"+f.name, func(t *testing.T) {
				t.Parallel()
				s := newScene(t, programs.Remora)
				archive, err := filepath.Abs(filepath.Join(fixtureRoot, release, f.name+".tar.xz"))
				require.NoError(t, err)
				s.program("", nil, "tar", "-xf", archive, "-C", s.root).run(time.Minute)
				f.verify(s)
			})
		}
	}
}

func fixturesSince(release string) []fixture {
	return slices.DeleteFunc(slices.Clone(fixtures), func(f fixture) bool {
		return slices.Index(releases, f.since) > slices.Index(releases, release)
	})
}
