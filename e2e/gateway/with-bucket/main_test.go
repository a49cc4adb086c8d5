package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/bucket/s3"
)

// TestRun checks that a directory that versitygw wrote keeps its server and its objects, even with --own.
func TestRun(t *testing.T) {
	dir := runRounds(t, false, false, true)
	require.FileExists(t, filepath.Join(dir, "objects", "volumes", "key"))
	require.NoDirExists(t, filepath.Join(dir, "local"))
}

// TestOwnServer checks that a new directory needs no build with --own, nor later without the flag.
func TestOwnServer(t *testing.T) {
	cache := filepath.Join(t.TempDir(), "cache")
	t.Setenv("REMORA_CLUSTER_CACHE", cache)
	dir := runRounds(t, true, true, false)
	require.FileExists(t, filepath.Join(dir, "local", "objects", "key+"))
	require.NoDirExists(t, cache)
}

// runRounds runs a command once for each value of --own, and returns the bucket's directory. The
// bucket must be usable while the command runs, and its objects must persist across runs.
func runRounds(t *testing.T, own ...bool) string {
	t.Setenv("AWS_ACCESS_KEY_ID", "of another bucket")
	dir := filepath.Join(t.TempDir(), "bucket")
	for round := range own {
		envFile, end := filepath.Join(t.TempDir(), "told"), filepath.Join(t.TempDir(), "end")
		ended := make(chan error)
		go func() {
			ended <- run(dir, own[round], []string{"sh", "-c", `echo "$0 $AWS_SHARED_CREDENTIALS_FILE $AWS_ACCESS_KEY_ID" >$1.new; mv $1.new $1; while [ ! -e $2 ]; do sleep .05; done; exit 3`,
				"BUCKET", envFile, end})
		}()
		require.Eventually(t, func() bool { return exists(envFile) }, time.Minute, 10*time.Millisecond)
		text, err := os.ReadFile(envFile)
		require.NoError(t, err)
		words := strings.Fields(string(text))
		require.Len(t, words, 2, "the command must get the URL and the credentials file, but no inherited AWS_ variables")
		client, err := s3.New(s3.Config{URL: words[0], CredentialsFile: words[1]})
		require.NoError(t, err)
		// The timeout is long because the server may have to be built first.
		b := bucket.New(client, bucket.Config{Patience: 15 * time.Minute})
		if round == 0 {
			_, err := b.PutNew(t.Context(), "key", bucket.Bytes([]byte("content")))
			require.NoError(t, err)
		}
		content, _, err := b.GetAll(t.Context(), "key", 100)
		require.NoError(t, err)
		require.Equal(t, "content", string(content))

		require.NoError(t, os.WriteFile(end, nil, 0o600))
		var exit *exec.ExitError
		require.ErrorAs(t, <-ended, &exit)
		require.Equal(t, 3, exit.ExitCode())
	}
	return dir
}

func exists(file string) bool {
	_, err := os.Stat(file)
	return err == nil
}
