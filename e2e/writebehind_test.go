package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/internal/longtest"
)

// streamChunk is long enough for the next write to be written behind.
const streamChunk = 256 << 10

// TestWriteBehindWithoutResend is for kernels whose pending requests share the request file with the saved writes.
func TestWriteBehindWithoutResend(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	sharedWriteBehind(startShared(t, "--sidecar-arg=--no-resend"))
}

func TestDurableWritesAreNotWrittenBehind(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	needRoot(t)
	i := start(t, filepath.Join(tempDir(t), "dev"), sharedClaim("{replicas: 3, durability: write}"))
	i.inSync("db-0")
	args := []string{filepath.Join(i.mount("db-0"), "stream")}
	for _, p := range []podStatus{i.pod("db-1"), i.pod("db-2")} {
		defer i.signal(p, syscall.SIGCONT)
		args = append(args, strconv.Itoa(*p.PID))
	}
	i.worker("", "share-durable", args...).run(3 * time.Minute)
}

// writeDurably is a worker with the arguments FILE, and the PIDs of the other two sidecars. It fails if a
// write of a stream returns while those are frozen.
func writeDurably(args []string) error {
	f, err := os.Create(args[0])
	if err != nil {
		return err
	}
	chunk := streamData(streamChunk)
	if _, err := f.Write(chunk); err != nil {
		return err
	}
	signalAll(syscall.SIGSTOP, args[1:]...)
	defer signalAll(syscall.SIGCONT, args[1:]...)
	time.Sleep(100 * time.Millisecond) // a process stops some time after the signal is sent
	written := make(chan error, 1)
	go func() { _, err := f.Write(chunk); written <- err }()
	select {
	case err := <-written:
		return errors.Join(err, errors.New("the write has returned without a quorum"))
	case <-time.After(500 * time.Millisecond):
		signalAll(syscall.SIGCONT, args[1:]...)
		return errors.Join(<-written, f.Close())
	}
}

func signalAll(s syscall.Signal, pids ...string) {
	for _, text := range pids {
		pid, _ := strconv.Atoi(text)
		_ = syscall.Kill(pid, s)
	}
}

// sharedWriteBehind checks that a write that returns before its commit survives its sidecar, is flushed by an
// unlock, and reports its failure.
func sharedWriteBehind(i *instance) {
	i.inSync("db-0")
	pods := []podStatus{i.pod("db-0"), i.pod("db-1"), i.pod("db-2")}
	args := []string{filepath.Join(i.mount("db-0"), "stream"), filepath.Join(i.mount("db-1"), "stream")}
	for _, p := range pods {
		defer i.signal(p, syscall.SIGCONT)
		args = append(args, strconv.Itoa(*p.PID))
	}
	i.worker("", "share-behind", args...).run(3 * time.Minute)
	i.served("db-0", *pods[0].PID)
	i.inSync("db-0")
	// Another pod has just read the first file, which is therefore not written behind.
	require.Equal(i.t, "no space left on device\n", i.worker("", "share-late-error", args[0]+"2", args[1]+"2").run(3*time.Minute))
}

func streamData(size int) []byte {
	data := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data)
	return data
}

// writeWithoutQuorum is a worker with the arguments FILE, the same file on another mount, and the PIDs of
// the three sidecars. It writes while the other two are frozen, and kills its own before they continue.
func writeWithoutQuorum(args []string) error {
	f, err := os.Create(args[0])
	if err != nil {
		return err
	}
	chunk, want := streamData(2*streamChunk), []byte(nil)
	for behind := false; !behind; want = append(want, chunk...) { // a slow machine can interrupt the stream
		if _, err := f.Write(chunk[:streamChunk]); err != nil {
			return err
		}
		signalAll(syscall.SIGSTOP, args[3:]...)
		written := make(chan error, 1)
		go func() { _, err := f.Write(chunk[streamChunk:]); written <- err }()
		select {
		case err = <-written:
			behind = true
			signalAll(syscall.SIGKILL, args[2])
			signalAll(syscall.SIGCONT, args[3:]...)
		case <-time.After(time.Second):
			signalAll(syscall.SIGCONT, args[3:]...)
			err = <-written
		}
		if err != nil {
			return err
		}
	}
	err = unix.Flock(int(f.Fd()), unix.LOCK_EX)
	for range 8 {
		_, failed := f.Write(chunk)
		want, err = append(want, chunk...), errors.Join(err, failed)
	}
	err = errors.Join(err, unix.Flock(int(f.Fd()), unix.LOCK_UN))
	got, failed := os.ReadFile(args[1])
	return errors.Join(err, failed, f.Close(), check(bytes.Equal(got, want), "the other pod reads different data"))
}

// failBehind is a worker with the arguments FILE, and the same file on another mount. It takes the volume's
// free space through that mount in the middle of a stream, and prints the error that fsync and close report.
func failBehind(args []string) error {
	chunk, ballast := streamData(streamChunk), args[1]+".ballast"
	for attempt := 0; ; attempt++ {
		f, err := os.Create(args[0])
		if err != nil {
			return err
		}
		other, err := os.Create(ballast)
		if _, failed := f.Write(chunk); errors.Join(err, failed) != nil {
			return errors.Join(err, failed)
		}
		var st unix.Statfs_t
		if err := unix.Fstatfs(int(other.Fd()), &st); err != nil {
			return err
		} else if err := unix.Fallocate(int(other.Fd()), 0, 0, int64(st.Bavail)*st.Bsize-streamChunk/2); err != nil {
			return err
		}
		_, early := f.Write(chunk)
		synced, closed := f.Sync(), f.Close()
		if err := errors.Join(other.Truncate(0), other.Close()); err != nil {
			return err
		} else if (early != nil || synced == nil) && attempt < 20 {
			continue // a slow machine has interrupted the stream, or a deleted file has freed its space
		}
		fmt.Println(errors.Unwrap(synced))
		return errors.Join(check(errors.Is(closed, syscall.ENOSPC), "close did not fail"), os.WriteFile(args[0], chunk, 0o644))
	}
}
