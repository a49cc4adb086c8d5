package main

import (
	"bytes"
	"context"
	"net/http"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/tiering/restore"
	"github.com/remora-storage/remora/tiering/snapshot"
)

// follow finds the restore command that an error recommends after the text in after, and runs it
// exactly as printed.
func (b *bucketFixture) follow(advice error, after string) (string, error) {
	require.Error(b.t, advice)
	m := regexp.MustCompile(after + "[^`]*`remora (restore [^`]*)`").FindStringSubmatch(advice.Error())
	require.NotNil(b.t, m, advice)
	alone := *b
	alone.flags = nil
	return alone.run(strings.Fields(m[1])...)
}

// withTwoFiles stores a snapshot whose first pack holds /first and nothing else.
func withTwoFiles(t *testing.T) *bucketFixture {
	b := newBucketFixture(t)
	b.cfg.PackBlocks = 1
	for _, name := range []string{"first", "second"} {
		a, err := b.history.Volume().Create(&cachefs.Caller{}, meta.Root, name, cachefs.Node{Mode: 0o100644})
		require.NoError(t, err)
		_, err = b.history.Volume().Write(&cachefs.Caller{}, a.Ino, 0, bytes.Repeat([]byte{1}, 5000), false)
		require.NoError(t, err)
	}
	_, err := snapshot.Create(t.Context(), b.cfg, b.history.Group(), func(context.Context) error { return b.history.Sync() })
	require.NoError(t, err)
	return b
}

// interruptRestore cancels a restore at its first request for a pack, and returns its error.
func (b *bucketFixture) interruptRestore(args ...string) error {
	ctx, interrupt := context.WithCancel(b.t.Context())
	defer interrupt()
	defer b.intercept.Store(nil)
	b.before(func(_ http.ResponseWriter, r *http.Request) bool {
		isPack := strings.Contains(r.URL.Path, "/pack/")
		if isPack {
			interrupt()
			<-r.Context().Done()
		}
		return isPack
	})
	root := rootCommand()
	root.SetArgs(append(append([]string{"restore", "tenant.data-db-0"}, args...), b.flags...))
	return root.ExecuteContext(ctx)
}

func (b *bucketFixture) leftovers() (paths []string) {
	for _, pattern := range []string{"nodes/*/*/restoring-*", "restores/*/*.resume"} {
		found, err := filepath.Glob(filepath.Join(b.flags[1], pattern))
		require.NoError(b.t, err)
		paths = append(paths, found...)
	}
	return paths
}

func TestInterruptedRestoreResumesOrAborts(t *testing.T) {
	b := withTwoFiles(t)
	out, err := b.follow(b.interruptRestore("--to", "data-a-0"), "to resume")
	require.NoError(t, err)
	require.Contains(t, out, "data-a-0: tenant.data-db-0@1")
	out, err = b.follow(b.interruptRestore("--to", "data-b-0", "--lazy"), "to resume")
	require.NoError(t, err)
	require.Contains(t, out, "still in the bucket")
	require.Empty(t, b.leftovers())

	interrupted := b.interruptRestore("--to", "data-c-0")
	require.Len(t, b.leftovers(), 2)
	_, err = b.follow(interrupted, "to discard")
	require.NoError(t, err)
	require.Empty(t, b.leftovers())
	b.fails("has no unfinished restore to data-c-0", "restore", "--abort", "--to", "data-c-0")
	b.fails("nothing was changed", "restore", "--abort", "--to", "data-a-0")
	b.fails("--abort needs the name", "restore", "--abort", "--to", "*")
}

func TestAbortRefusesRunningRestore(t *testing.T) {
	b := withTwoFiles(t)
	refusals := make(chan error, 100)
	b.before(func(_ http.ResponseWriter, r *http.Request) bool {
		if strings.Contains(r.URL.Path, "/pack/") {
			_, err := b.run("restore", "--abort", "--to", "data-a-0")
			refusals <- err
		}
		return false
	})
	b.succeeds("restore", "tenant.data-db-0", "--to", "data-a-0")
	require.ErrorContains(t, <-refusals, "is running")
}

func TestRestoreWithMissingPack(t *testing.T) {
	b := withTwoFiles(t)
	const key, listed = "v/uid/pack/1-0", "\n\"/first\" bytes 0-4999\n"
	good := bytes.Clone(b.end.Object(key))
	require.NoError(t, b.end.Delete(t.Context(), key))
	out, refusal := b.run("restore", "tenant.data-db-0", "--to", "data-a-0")
	require.ErrorAs(t, refusal, new(*restore.DataLossError))
	require.Equal(t, 1, exitStatus(refusal))
	require.Contains(t, out, listed)
	require.NotContains(t, out, "second")
	require.NoFileExists(t, filepath.Join(b.flags[1], "volumes", "default", "data-a-0.json"))

	out, err := b.follow(refusal, "to restore everything except")
	require.Equal(t, exitDataLoss, exitStatus(err), err)
	require.Contains(t, out, listed)
	require.FileExists(t, filepath.Join(b.flags[1], "volumes", "default", "data-a-0.json"))
	require.Empty(t, b.leftovers())

	b.fails("put the objects back", "restore", "tenant.data-db-0", "--to", "data-b-0")
	b.replace(key, good)
	b.succeeds("restore", "tenant.data-db-0", "--to", "data-b-0")
	b.succeeds("restore", "tenant.data-db-0", "--to", "data-c-0", "--accept-data-loss")
	b.fails("remove --lazy", "restore", "tenant.data-db-0", "--to", "data-d-0", "--accept-data-loss", "--lazy")

	require.NoError(t, b.end.Delete(t.Context(), "v/uid/pack/1-2"))
	_, err = b.run("restore", "tenant.data-db-0", "--to", "data-d-0", "--accept-data-loss")
	require.ErrorIs(t, err, restore.ErrMetadataLost)
}
