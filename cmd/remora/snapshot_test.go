package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/hex"
	"log/slog"
	mrand "math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/internal/replication/replicationtest"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/snapshot"
	"github.com/remora-storage/remora/tiering/upload"
)

// bucketFixture is a bucket for snapshots of the volume tenant.data-db-0. The commands under test
// have the volume's key file, but no dev directory.
type bucketFixture struct {
	t       *testing.T
	history *replicationtest.History
	cfg     upload.Config
	flags   []string
	end     *faulty.Endpoint
	// intercept, if set, sees each HTTP request first, and returns true if it has handled the
	// request.
	intercept *atomic.Pointer[interceptor]
}

type interceptor func(http.ResponseWriter, *http.Request) bool

func (b *bucketFixture) before(f interceptor) { b.intercept.Store(&f) }

func newBucketFixture(t *testing.T) *bucketFixture {
	t.Setenv("AWS_ACCESS_KEY_ID", "access")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	end := faulty.New()
	intercept := &atomic.Pointer[interceptor]{}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if f := intercept.Load(); f == nil || !(*f)(w, r) {
			end.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(server.Close)
	h := replicationtest.NewMemHistory(t, mrand.New(mrand.NewPCG(1, 61)))
	t.Cleanup(h.Stop)
	keys, err := seal.New(h.Key(), "tenant")
	require.NoError(t, err)
	keys.SaltsFrom(func(i record.Incarnation) ([]byte, error) {
		b, _, err := h.Group().Store().Get(meta.SaltKey(uint32(i)))
		return b[8:], err
	})
	key := filepath.Join(t.TempDir(), "key")
	require.NoError(t, os.WriteFile(key, []byte(hex.EncodeToString(h.Key())), 0o600))
	return &bucketFixture{t: t, history: h, end: end, intercept: intercept,
		flags: []string{"--dir", filepath.Join(t.TempDir(), "none"), "--bucket", server.URL + "/volumes", "--key", key},
		cfg: upload.Config{Bucket: bucket.New(end, bucket.Config{}), Volume: "uid", Name: "tenant/data-db-0", Class: "local", Keys: keys, FS: h.FS(), Dir: h.ReplicaDir(),
			Store: h.Group().Store().Exporter, Rand: rand.Reader, Now: time.Now, Logger: slog.New(slog.DiscardHandler)}}
}

func (b *bucketFixture) create() {
	for range 20 {
		b.history.Step()
	}
	_, err := snapshot.Create(b.t.Context(), b.cfg, b.history.Group(),
		func(context.Context) error { return b.history.Sync() })
	require.NoError(b.t, err)
}

// run runs a remora command with the fixture's flags, and returns its output and error.
func (b *bucketFixture) run(args ...string) (string, error) {
	var out bytes.Buffer
	root := rootCommand()
	root.SetArgs(append(args, b.flags...))
	root.SetOut(&out)
	root.SetErr(&out)
	err := root.ExecuteContext(b.t.Context())
	return out.String(), err
}

func (b *bucketFixture) succeeds(args ...string) string {
	out, err := b.run(args...)
	require.NoError(b.t, err, "%v", args)
	return out
}

func (b *bucketFixture) fails(wantText string, args ...string) {
	_, err := b.run(args...)
	require.ErrorContains(b.t, err, wantText, "%v", args)
	require.NotContains(b.t, err.Error(), "\n")
}

// TestSnapshotCommands checks that the bucket and the key are enough to list and show the snapshots
// of a volume that no longer exists.
func TestSnapshotCommands(t *testing.T) {
	b := newBucketFixture(t)
	const volume = "tenant.data-db-0"
	b.fails("the bucket has no volume with key", "snapshot", "list", volume)
	b.create()
	b.create()
	u, err := upload.Begin(t.Context(), b.cfg)
	require.NoError(t, err)
	require.NoError(t, u.Close())

	require.Regexp(t, `^SNAPSHOT +TIME +STATE +CONTENT +SENT +NAME
tenant.data-db-0@1 +\S+ \S+ +stored +\d+\.\d MiB +\d+\.\d MiB +[-\d]+
tenant.data-db-0@2 +\S+ \S+ +stored +\d+\.\d MiB +\d+\.\d MiB +[-\d]+
tenant.data-db-0@3 +\S+ \S+ +unfinished +- +- +-
$`, b.succeeds("snapshot", "list", volume))
	all := b.succeeds("snapshot", "list", volume, "-o", "json")
	require.Regexp(t, `^{\s+"volume": "tenant/data-db-0",\s+"snapshots": \[\s+{\s+"number": 1,\s+"phase": "stored",\s+"time": ".*",\s+"bytes": [1-9]\d*,\s+"sent": [1-9]\d*,\s+"name": ".*"\s+},`, all)
	require.Contains(t, all, `"phase": "uploading"`)

	require.Regexp(t, `(?s)^volume +tenant/data-db-0\nsnapshot +@2\n.*state +stored\n.*needs +\d+\.\d MiB in the bucket, \d+ objects\nclass +local\nlimit +none\n$`,
		b.succeeds("snapshot", "show", volume))
	require.Contains(t, b.succeeds("snapshot", "show", volume+"@3"), "unfinished")
	require.Regexp(t, `"number": 1,(?s:.*)"packs": [1-9]\d*,\s+"stored": [1-9]\d*\n`, b.succeeds("snapshot", "show", volume+"@1", "-o", "json"))

	b.fails("no such snapshot: tenant/data-db-0@4; available snapshots: @2, @1", "snapshot", "show", volume+"@4")
	b.fails(`"X": must be a positive integer, as in tenant.data-db-0@1`, "snapshot", "show", volume+"@X")
	b.fails(`volume "../x": want a name as`, "snapshot", "list", "../x")
	b.fails("allowed: text, json", "snapshot", "list", volume, "-o", "yaml")
	b.fails("show needs one snapshot, as `remora snapshot list` prints it: remora snapshot show data-db-0@1", "snapshot", "show")
	b.flags = b.flags[:len(b.flags)-2]
	b.fails("contains neither volume tenant.data-db-0 nor its key", "snapshot", "list", volume)
	require.NoDirExists(t, b.flags[1])
}

// TestSnapshotDelete checks that a rejected deletion changes nothing, and that deleting a snapshot
// leaves the other snapshots restorable.
func TestSnapshotDelete(t *testing.T) {
	b := newBucketFixture(t)
	const volume = "tenant.data-db-0"
	b.create()
	b.create()
	_, err := upload.Begin(t.Context(), b.cfg)
	require.NoError(t, err)
	before := b.end.Object("v/uid/catalogue")
	b.fails("specify a snapshot, such as tenant.data-db-0@1", "snapshot", "delete", volume)
	b.fails("available snapshots: @2, @1", "snapshot", "delete", volume+"@9")
	b.fails("To discard it, add --abort", "snapshot", "delete", volume+"@3")
	b.fails("is the key of volume tenant.data-db-0, not of data-db-1", "snapshot", "delete", "data-db-1@1")
	b.fails("want a volume without @N", "bucket", "gc", volume+"@1")
	b.fails("@3 is still uploading", "restore", volume+"@3", "--to", "copy-0")
	b.fails("want lower-case letters", "restore", volume, "--to", "../copy")
	require.Equal(t, before, b.end.Object("v/uid/catalogue"))
	require.NoDirExists(t, b.flags[1])

	b.succeeds("snapshot", "delete", volume+"@1")
	b.fails("@1 was deleted", "restore", volume+"@1", "--to", "copy-0")
	require.Contains(t, b.succeeds("bucket", "gc", volume), "removed 0 objects, 0.0 MiB; more can be removed at")
	require.Contains(t, b.succeeds("bucket", "gc", volume, "--now", "--dry-run"), "would remove 3 objects")
	require.Contains(t, b.succeeds("bucket", "gc", volume, "--now"), "removed 3 objects")
	b.succeeds("restore", volume, "--to", "copy-0")
	b.fails("that volume exists", "restore", volume, "--to", "copy-0")
	b.succeeds("snapshot", "delete", volume+"@2")
	b.succeeds("snapshot", "delete", volume+"@3", "--abort")
	b.succeeds("bucket", "gc", volume, "--now")
	require.Equal(t, []string{"key/" + b.cfg.Keys.ID(), "v/uid/catalogue"}, b.end.Keys())

	newer := bytes.Clone(before)
	newer[4] = pack.PagedCatalogVersion + 1
	b.replace("v/uid/catalogue", newer)
	b.fails("written by a newer version of remora", "bucket", "gc", volume)
}

func (b *bucketFixture) replace(key string, content []byte) {
	require.NoError(b.t, b.end.Delete(b.t.Context(), key))
	_, err := b.cfg.Bucket.PutNew(b.t.Context(), key, bucket.Bytes(content))
	require.NoError(b.t, err)
}

// TestRestorePins checks that a snapshot cannot be deleted during its restore, and that a snapshot
// that cannot be pinned can still be restored.
func TestRestorePins(t *testing.T) {
	b := newBucketFixture(t)
	b.create()
	refusals := make(chan error, 100)
	b.before(func(_ http.ResponseWriter, r *http.Request) bool {
		if strings.Contains(r.URL.Path, "/pack/") {
			refusals <- b.cfg.Catalogue().Delete(r.Context(), 1, false)
		}
		return false
	})
	b.succeeds("restore", "tenant.data-db-0", "--to", "copy-0")
	require.ErrorIs(t, <-refusals, catalogue.ErrPinned)
	b.before(func(w http.ResponseWriter, r *http.Request) bool {
		if r.Method == http.MethodPut {
			w.WriteHeader(http.StatusForbidden)
		}
		return r.Method == http.MethodPut
	})
	require.Contains(t, b.succeeds("restore", "tenant.data-db-0", "--to", "copy-1"), "is not pinned")

	require.NoError(t, os.Link(b.flags[5], filepath.Join(b.flags[1], "keys", "default", "copy-2.key")))
	b.fails("is the key of an earlier volume's snapshots", "restore", "tenant.data-db-0", "--to", "copy-2")
}

// TestBucketCommands checks that `bucket ls` shows details only for volumes whose key is given, and
// that `bucket verify` names corrupt objects.
func TestBucketCommands(t *testing.T) {
	b := newBucketFixture(t)
	const volume = "tenant.data-db-0"
	require.Contains(t, b.succeeds("bucket", "ls"), "There are no volumes")
	b.create()
	b.create()
	b.replace("v/other/pack/1-0", []byte("pack"))
	require.Regexp(t, `^VOLUME +SNAPSHOTS +NEWEST +SIZE +ID +KEY
\(no catalogue\) +- +- +0.0 MiB +other +-
tenant.data-db-0 +2 +\S+ \S+ +\S+ MiB +uid +`+b.cfg.Keys.ID(), b.succeeds("bucket", "ls"))
	require.Regexp(t, `"id": "other",\s+"objects": 1,\s+"bytes": 4`, b.succeeds("bucket", "ls", "-o", "json"))
	require.Equal(t, volume+"@1: ok\n"+volume+"@2: ok\n", b.succeeds("bucket", "verify", volume))

	b.replace("v/uid/pack/2-0", []byte("pack"))
	out, err := b.run("bucket", "verify", volume)
	require.ErrorContains(t, err, "remora snapshot create --full "+volume)
	require.Regexp(t, `@1: ok\n.*@2: DAMAGED: .*v/uid/pack/2-0`, out)
	require.Contains(t, b.succeeds("bucket", "verify", volume+"@1", "--id=uid", "-o", "json"), `"damage": []`)
	b.fails("uid is the ID of volume "+volume, "bucket", "verify", "data-db-1", "--id=uid")
	b.fails("available snapshots: @2, @1", "bucket", "verify", volume+"@3")

	b.flags = b.flags[:len(b.flags)-2]
	require.Regexp(t, `\(needs its key\) .* uid +`+b.cfg.Keys.ID(), b.succeeds("bucket", "ls"))
	b.fails("pass the correct key with --key", "bucket", "verify", volume, "--id=uid")
}

// TestRestoreLazy checks that a lazy restore fails if it cannot pin its snapshot, and that the
// pinned snapshot can be deleted only with --force after the volume is gone.
func TestRestoreLazy(t *testing.T) {
	b := newBucketFixture(t)
	const volume = "tenant.data-db-0"
	b.create()
	b.before(func(w http.ResponseWriter, r *http.Request) bool {
		if r.Method == http.MethodPut {
			w.WriteHeader(http.StatusForbidden)
		}
		return r.Method == http.MethodPut
	})
	b.fails("or restore without --lazy", "restore", volume, "--to", "copy-0", "--lazy")
	require.NoDirExists(t, b.flags[1])
	b.intercept.Store(nil)
	require.Contains(t, b.succeeds("restore", volume, "--to", "copy-0", "--lazy"), "still in the bucket")
	require.Contains(t, b.succeeds("snapshot", "list", volume), "stored,pinned")
	b.fails("copy-0 still fetches content from it", "snapshot", "delete", volume+"@1")
	b.fails("would lose content", "snapshot", "delete", volume+"@1", "--force")
	require.NoError(t, os.RemoveAll(b.flags[1]))
	b.succeeds("snapshot", "delete", volume+"@1", "--force")
}
