package e2e

import (
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/longtest"
	"github.com/remora-storage/remora/sidecar/session"
	"github.com/remora-storage/remora/sidecar/session/holder"
)

const rawDiskSize = 32 << 20

// TestReleasedRawDisk alternates between the released and the current sidecar on a raw disk, both in
// a new pod and under the device of a running pod. Each sidecar is killed. The disk must always equal
// a plain file that has received the same writes and discards.
func TestReleasedRawDisk(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	old := releasedBinary(t, lastRelease)
	i := withoutSupervisor(t)
	run := func(script string) { i.program("", nil, "sh", "-ec", `cd "$0"; `+script, i.dir).run(time.Minute) }
	run(fmt.Sprint("mkdir -p nodes/node-0/default volumes/default keys/default; touch device; truncate model -s ", rawDiskSize))
	const compare = "dd if=device bs=1M iflag=direct status=none | cmp - model"
	offset := 0
	for _, sidecars := range [][]string{{old}, {programs.Remora, old, programs.Remora}, {old}} {
		uid, unpublish := rand.Text(), i.publishRawDisk()
		for _, binary := range sidecars {
			sidecar := i.startRawSidecar(binary, uid)
			run(compare)
			// The writes start within a block, and overlap those of the previous sidecar.
			offset += 1<<20 + 512
			run(fmt.Sprintf(`head -c 3M /dev/urandom >new
				for to in device model; do
					dd if=new of=$to bs=1M seek=%d oflag=seek_bytes conv=notrunc,fsync status=none
					fallocate --punch-hole -o %d -l 64K $to; sync $to
				done; `, offset, offset&^4095+8192) + compare)
			sidecar.kill()
		}
		unpublish()
		require.Contains(t, i.requireIntact(), "the content of a raw device")
	}
}

// publishRawDisk plays the node plugin, because dev mode has no raw disks. It publishes the file
// "device", and serves the holder's socket until unpublish is called or the test ends.
func (i *instance) publishRawDisk() (unpublish func()) {
	mount, err := holder.Open(filepath.Join(i.dir, "device"),
		holder.MountOptions{Volume: "data-db-0", Block: true, Raw: session.Stub})
	require.NoError(i.t, err)
	ctx, cancel := context.WithCancel(i.t.Context())
	var serving sync.WaitGroup
	unpublish = sync.OnceFunc(func() {
		assert.NoError(i.t, mount.Abort())
		cancel()
		serving.Wait()
		assert.NoError(i.t, mount.Close())
	})
	i.t.Cleanup(unpublish)
	listener, err := holder.Listen(filepath.Join(i.dir, "holder"))
	require.NoError(i.t, err)
	server := holder.NewServer(holder.Config{Log: slog.New(slog.DiscardHandler), Grace: time.Minute})
	server.Add("data", mount)
	serving.Go(func() { assert.NoError(i.t, server.Serve(ctx, listener)) })
	return unpublish
}

// startRawSidecar starts the sidecar of the pod with the given UID, and waits until the device is usable.
func (i *instance) startRawSidecar(binary, uid string) *child {
	env := []string{"POD_NAME=db-0", "POD_NAMESPACE=default", "NODE_NAME=node-0", "POD_UID=" + uid}
	sidecar := i.program("", env, binary, "sidecar",
		fmt.Sprintf("--volume=name=data,size=%d,class=default,replicas=1,sealing=on,trace=off,fs=none", rawDiskSize),
		"--disks="+i.dir+"/nodes/node-0/default", "--authority=file:"+i.dir+"/volumes/default",
		"--keys=file:"+i.dir+"/keys/default", "--holder=unix:"+i.dir+"/holder", "--listen=unix:"+i.dir+"/status").start()
	sidecar.awaitLog("block volume mounted")
	return sidecar
}
