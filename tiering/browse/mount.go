package browse

import (
	"context"
	"errors"
	"log/slog"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/remora-storage/remora/cachefs/record"
)

// Mount serves the file system at dir until ctx is canceled or dir is unmounted. The mount is
// accessible only to the current user, and file permissions are not checked. mounted is called once
// the mount is ready.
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
	// Processes that still have files open get errors once this process exits.
	if busy := server.Unmount(); busy != nil && syscall.Unmount(dir, syscall.MNT_DETACH) != nil {
		err = errors.Join(err, busy)
	}
	return err
}
