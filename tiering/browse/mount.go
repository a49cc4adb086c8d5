package browse

import (
	"context"
	"errors"
	"log/slog"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/remora-storage/remora/cachefs/record"
)

// Mount serves the file system on a directory, to this user alone and without a check of permissions, until
// the context ends or somebody unmounts it. mounted is called when it can be read.
func (fs *FS) Mount(ctx context.Context, dir string, mounted func()) error {
	server, err := fuse.NewServer(fs, dir, &fuse.MountOptions{
		FsName: "remora", Name: "remora-snapshots", Options: []string{"ro"}, DirectMount: true,
		DirectMountFlags: syscall.MS_RDONLY | syscall.MS_NOSUID | syscall.MS_NODEV,
		MaxWrite:         record.ChunkSize, MaxReadAhead: record.ChunkSize,
		// Replies are in memory, so there is nothing to splice. go-fuse would still try to grow a pipe
		// for each one, and log that a 1 MiB reply exceeds fs.pipe-max-size.
		DisableSplice: true,
		Logger:        slog.NewLogLogger(fs.logger.Handler(), slog.LevelWarn),
	})
	if err != nil {
		return err
	}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		server.Serve()
	}()
	if err = server.WaitMount(); err == nil {
		mounted()
		select {
		case <-ended:
			return nil
		case <-ctx.Done():
		}
	}
	// Who still has a file open gets errors when this process ends.
	if busy := server.Unmount(); busy != nil && syscall.Unmount(dir, syscall.MNT_DETACH) != nil {
		err = errors.Join(err, busy)
	}
	return err
}
