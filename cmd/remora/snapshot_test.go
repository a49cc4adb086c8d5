package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/hex"
	"log/slog"
	mrand "math/rand/v2"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/sidecar/replication/replicationtest"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/bucket/faulty"
	"github.com/remora-storage/remora/tiering/snapshot"
	"github.com/remora-storage/remora/tiering/upload"
)

// inBucket is a bucket with snapshots of the volume tenant.data-db-0, of which nothing else is left but its key.
type inBucket struct {
	t       *testing.T
	history *replicationtest.History
	cfg     upload.Config
	flags   []string
}

func newInBucket(t *testing.T) *inBucket {
	t.Setenv("AWS_ACCESS_KEY_ID", "access")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	end := faulty.New()
	server := httptest.NewServer(end)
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
	return &inBucket{t: t, history: h, flags: []string{"--dir", filepath.Join(t.TempDir(), "none"), "--bucket", server.URL + "/volumes", "--key", key},
		cfg: upload.Config{Bucket: bucket.New(end, bucket.Config{}), Volume: "uid", Name: "tenant/data-db-0", Class: "local", Keys: keys, FS: h.FS(), Dir: h.ReplicaDir(),
			Store: h.Group().Store(), Rand: rand.Reader, Now: time.Now, Logger: slog.New(slog.DiscardHandler)}}
}

func (b *inBucket) create() {
	for range 20 {
		b.history.Step()
	}
	_, err := snapshot.Create(b.t.Context(), b.cfg, b.history.Group(),
		func(context.Context) error { return b.history.Sync() })
	require.NoError(b.t, err)
}

// run returns what a command prints, and its error.
func (b *inBucket) run(args ...string) (string, error) {
	var out bytes.Buffer
	root := rootCommand()
	root.SetArgs(append(args, b.flags...))
	root.SetOut(&out)
	err := root.ExecuteContext(b.t.Context())
	return out.String(), err
}

func (b *inBucket) succeeds(args ...string) string {
	out, err := b.run(args...)
	require.NoError(b.t, err, "%v", args)
	return out
}

func (b *inBucket) fails(says string, args ...string) {
	_, err := b.run(args...)
	require.ErrorContains(b.t, err, says, "%v", args)
}

// TestSnapshotCommands: whoever has the bucket and the key sees what there is of a volume that is gone.
func TestSnapshotCommands(t *testing.T) {
	b := newInBucket(t)
	const volume = "tenant.data-db-0"
	b.fails("the bucket has no volume with key", "snapshot", "list", volume)
	b.create()
	b.create()
	u, err := upload.Begin(t.Context(), b.cfg)
	require.NoError(t, err)
	require.NoError(t, u.Close())

	require.Regexp(t, `^SNAPSHOT +TIME +STATE +CONTENT +SENT
tenant.data-db-0@1 +\S+ \S+ +stored +\d+\.\d MiB +\d+\.\d MiB
tenant.data-db-0@2 +\S+ \S+ +stored +\d+\.\d MiB +\d+\.\d MiB
tenant.data-db-0@3 +\S+ \S+ +unfinished +- +-
$`, b.succeeds("snapshot", "list", volume))
	all := b.succeeds("snapshot", "list", volume, "-o", "json")
	require.Regexp(t, `^{\s+"volume": "tenant/data-db-0",\s+"snapshots": \[\s+{\s+"number": 1,\s+"phase": "stored",\s+"time": ".*",\s+"bytes": [1-9]\d*,\s+"sent": [1-9]\d*\s+},`, all)
	require.Contains(t, all, `"phase": "uploading"`)

	require.Regexp(t, `(?s)^volume +tenant/data-db-0\nsnapshot +@2\n.*state +stored\n.*needs +\d+\.\d MiB in the bucket, \d+ objects\nclass +local\nlimit +none\n$`,
		b.succeeds("snapshot", "show", volume))
	require.Contains(t, b.succeeds("snapshot", "show", volume+"@3"), "unfinished")
	require.Regexp(t, `"number": 1,(?s:.*)"packs": [1-9]\d*,\s+"stored": [1-9]\d*\n`, b.succeeds("snapshot", "show", volume+"@1", "-o", "json"))

	b.fails("no such snapshot: tenant/data-db-0@4; there are @2, @1", "snapshot", "show", volume+"@4")
	b.fails(`"x": want a number from 1 on, as in tenant.data-db-0@1`, "snapshot", "show", volume+"@x")
	b.fails(`volume "../x": want a name as`, "snapshot", "list", "../x")
	b.fails("allowed: text, json", "snapshot", "list", volume, "-o", "yaml")
	b.fails("show needs one snapshot, as `remora snapshot list` prints it: remora snapshot show data-db-0@1", "snapshot", "show")
	b.flags = b.flags[:len(b.flags)-2]
	b.fails("knows neither volume tenant.data-db-0 nor its key", "snapshot", "list", volume)
	require.NoDirExists(t, b.flags[1])
}
