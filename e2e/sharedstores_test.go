//go:build realwork

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// TestStoresInTwoPods runs libraries that map or lock their files in two pods at once, while the owner is killed. They
// may get errors, but must not lose a key that they have acknowledged.
func TestStoresInTwoPods(t *testing.T) {
	i, scratch := startShared(t), tempDir(t)
	script, err := filepath.Abs("testdata/stores.py")
	require.NoError(t, err)
	stores := strings.Fields("sqlite-wal sqlite-rollback lmdb tdb gdbm berkeleydb leveldb hdf5 xapian numpy")
	acked := func(store string, pod int) string { return filepath.Join(scratch, fmt.Sprint(store, pod)) }
	python := func(command, store string, pod int, args ...string) *child {
		dir := filepath.Join(i.mount(fmt.Sprint("db-", pod)), store)
		return i.program("", nil, "/usr/bin/python3", append([]string{script, command, store, dir}, args...)...)
	}
	// progress waits until each store has acknowledged some more keys.
	progress := func() {
		for _, store := range stores {
			count := func() (n int) {
				for pod := range 2 {
					text, _ := os.ReadFile(acked(store, pod)) // it may not exist yet
					n += strings.Count(string(text), "\n")
				}
				return n
			}
			before := count()
			assert.Eventually(t, func() bool { return count() > before+5 }, 5*time.Minute, 100*time.Millisecond, store)
		}
	}
	stop, writers := filepath.Join(scratch, "stop"), map[string][]*child{}
	for _, store := range stores {
		i.inSharedPod(2, "mkdir "+store).run(time.Minute)
		require.NoError(t, os.WriteFile(acked(store, 2), nil, 0o600))
		python("check", store, 2, acked(store, 2)).run(time.Minute) // creates it
		for pod := range 2 {
			writers[store] = append(writers[store], python("write", store, pod, fmt.Sprint(pod), acked(store, pod), stop))
		}
	}
	for _, store := range stores {
		writers[store][0].start()
		writers[store][1].start()
	}
	progress()
	for n := range 3 {
		i.killSidecar(fmt.Sprint("db-", n))
		i.inSync("db-0")
	}
	progress()
	require.NoError(t, os.WriteFile(stop, nil, 0o600))
	for _, store := range stores {
		for pod, w := range writers[store] {
			ended := w.wait(time.Minute) // a signal is an error too
			t.Logf("%s in db-%d: %v %s", store, pod, ended, strings.TrimSpace(w.out.String()))
		}
		check := python("check", store, 2, acked(store, 0), acked(store, 1)).start()
		assert.NoError(t, check.wait(time.Minute), store)
		t.Logf("%s: %s", store, strings.TrimSpace(check.out.String()))
	}
}
