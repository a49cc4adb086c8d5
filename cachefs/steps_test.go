package cachefs

import (
	"context"
	"log/slog"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
)

// stuckChunks is enough for a long operation to wait for the store.
const stuckChunks = 3 * stepWindow

// stuckLog makes long operations wait for the store until resume is closed.
type stuckLog struct {
	recordingLog
	resume chan struct{}
}

func (l *stuckLog) AwaitApplied(ctx context.Context, _ record.Seq) error {
	select {
	case <-l.resume:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// openStuck returns a volume that a large file fills.
func openStuck(t *testing.T) (*FS, *stuckLog, meta.Ino) {
	log := &stuckLog{resume: make(chan struct{})}
	fs, err := Open(t.Context(), Config{Log: log, State: log, Epoch: 1, Incarnation: 1, Session: 7, NewSession: true,
		Size: stuckChunks * record.BlockSize, Now: time.Now, Logger: slog.New(slog.DiscardHandler)}, true)
	require.NoError(t, err)
	return fs, log, largeFile(t, fs, "large", stuckChunks)
}

// TestLongOperationDelaysOnlyTheDataOfItsFile changes a file whose data is being freed. A write must
// take effect after the operation, and a change of attributes must not be undone by it.
func TestLongOperationDelaysOnlyTheDataOfItsFile(t *testing.T) {
	const size = stuckChunks * record.ChunkSize
	for name, free := range map[string]func(*FS, meta.Ino) error{
		"truncate": func(fs *FS, ino meta.Ino) error {
			_, err := fs.SetAttr(&Caller{}, ino, SetAttr{Size: new(uint64(0))})
			return err
		},
		"punch": func(fs *FS, ino meta.Ino) error {
			return fs.Fallocate(&Caller{}, ino, FallocPunchHole|FallocKeepSize, 0, size)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				fs, log, ino := openStuck(t)
				defer fs.Close()
				go func() { assert.NoError(t, free(fs, ino)) }()
				synctest.Wait()
				go func() {
					_, err := fs.Write(&Caller{}, ino, size-record.ChunkSize, []byte{1}, false)
					assert.NoError(t, err)
				}()
				synctest.Wait()
				largeFile(t, fs, "other", 1)
				_, err := fs.SetAttr(&Caller{}, ino, SetAttr{Mode: new(uint32(0o400))})
				require.NoError(t, err)
				close(log.resume)
				synctest.Wait()

				a, err := fs.Attr(ino)
				require.NoError(t, err)
				require.EqualValues(t, syscall.S_IFREG|0o400, a.Mode)
				require.EqualValues(t, 1, a.Blocks)
				got := make([]byte, 1)
				_, err = fs.Read(&Caller{}, ino, size-record.ChunkSize, got)
				require.NoError(t, err)
				require.Equal(t, []byte{1}, got)
			})
		})
	}
}

func TestWriteWaitsForTheSpaceOfADeletedFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs, log, ino := openStuck(t)
		defer fs.Close()
		require.NoError(t, fs.Unlink(&Caller{}, meta.Root, "large"))
		fs.Forget(ino, 1)
		synctest.Wait()
		require.NotZero(t, fs.Used())
		time.AfterFunc(time.Hour, func() { close(log.resume) })
		next, data := largeFile(t, fs, "next", 0), make([]byte, record.ChunkSize)
		for off := uint64(0); off < fs.Capacity().Size; off += record.ChunkSize {
			n, err := fs.Write(&Caller{}, next, off, data, false)
			require.NoError(t, err)
			require.Equal(t, len(data), n)
		}
		_, err := fs.Write(&Caller{}, next, fs.Capacity().Size, data, false)
		require.ErrorIs(t, err, syscall.ENOSPC)
	})
}

// TestStuckRemovalBlocksNothing deletes more files than the reaper's queue holds, and closes the volume.
func TestStuckRemovalBlocksNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs, _, ino := openStuck(t)
		for range 2 * cap(fs.reaper.queue) {
			require.NoError(t, fs.Unlink(&Caller{}, meta.Root, "large"))
			fs.Forget(ino, 1)
			synctest.Wait()
			ino = largeFile(t, fs, "large", 0)
		}
		fs.Close()
		require.NotZero(t, fs.Used())
	})
}

// TestReservationsAreCountedFromTheirGaps compares both ways to count unwritten blocks.
func TestReservationsAreCountedFromTheirGaps(t *testing.T) {
	fs, _ := newFS(t, 1<<30)
	ino := largeFile(t, fs, "file", 5)
	for _, r := range []span{{100, 2 * record.ChunkSize}, {3*record.ChunkSize + record.BlockSize, 7*record.ChunkSize + 1}} {
		require.NoError(t, fs.Fallocate(&Caller{}, ino, FallocKeepSize, r.from, r.to-r.from))
		in, err := fs.view.inode(ino)
		require.NoError(t, err)
		got, err := fs.view.unwrittenBlocks(ino, &in, fs.reservations[ino].runSet)
		require.NoError(t, err)
		require.Equal(t, fs.reservations[ino].unwritten, got)
	}
}
