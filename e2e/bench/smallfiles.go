package main

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"
)

type smallFilesArgs struct {
	Dir   string // set separately for each side
	Files int
	Dirs  int
	Size  int
	Fsync bool // sync each file before closing it
	Rest  bool // run the phases after creation (stat, rename, unlink) instead
}

// smallFiles returns a measurement that creates files in one worker process and stats, renames and
// unlinks them in another, so that the sidecar's cost of creation is measured separately.
func smallFiles(args smallFilesArgs) func(context.Context, *bench, side) (sample, error) {
	return func(ctx context.Context, b *bench, s side) (sample, error) {
		args := args
		args.Dir = filepath.Join(s.dir, "small")
		if err := b.shell(ctx, "rm -rf %s", args.Dir); err != nil {
			return nil, err
		}
		before := b.settledCost(ctx, s)
		var created, rest sample
		if err := b.worker(ctx, "small-files", args, &created); err != nil {
			return nil, err
		}
		b.settledCost(ctx, s).addTo(created, before, int64(args.Files), int64(args.Files*args.Size))
		args.Rest = true
		err := b.worker(ctx, "small-files", args, &rest)
		maps.Copy(created, rest)
		return created, err
	}
}

// runSmallFiles either creates files or stats, renames and unlinks them, directory by directory. It
// returns the operations per second of each phase. It syncs nothing unless args.Fsync is set.
func runSmallFiles(args smallFilesArgs) (sample, error) {
	var paths, renamed []string
	for d := range args.Dirs {
		dir := filepath.Join(args.Dir, fmt.Sprintf("d%02d", d))
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return nil, err
		}
		for f := range args.Files / args.Dirs {
			paths = append(paths, filepath.Join(dir, fmt.Sprintf("file-%05d", f)))
			renamed = append(renamed, filepath.Join(dir, fmt.Sprintf("renamed-%05d", f)))
		}
	}
	content := make([]byte, args.Size)
	for i := range content {
		content[i] = byte(i * 7)
	}
	got := sample{}
	type phase struct {
		name string
		op   func(i int) error
	}
	stat := func(i int) error { var st unix.Stat_t; return unix.Stat(paths[i], &st) }
	phases := []phase{{"create", func(i int) error { return createFile(paths[i], content, args.Fsync) }}}
	if args.Rest {
		phases = []phase{
			{"stat_first", stat}, // the kernel has no cached attributes after a write
			{"stat", stat},
			{"rename", func(i int) error { return unix.Rename(paths[i], renamed[i]) }},
			{"unlink", func(i int) error { return unix.Unlink(renamed[i]) }},
		}
	}
	for _, phase := range phases {
		start := time.Now()
		for i := range paths {
			if err := phase.op(i); err != nil {
				return nil, fmt.Errorf("%s %s: %w", phase.name, paths[i], err)
			}
		}
		got[phase.name] = float64(len(paths)) / time.Since(start).Seconds()
	}
	if !args.Rest {
		return got, nil
	}
	return got, os.RemoveAll(args.Dir)
}

// createFile creates a file with raw open, write and close calls, avoiding the extra system calls
// of package os.
func createFile(path string, content []byte, fsync bool) error {
	fd, err := unix.Open(path, unix.O_WRONLY|unix.O_CREAT|unix.O_EXCL|unix.O_CLOEXEC, 0o644)
	if err != nil {
		return err
	}
	_, err = unix.Write(fd, content)
	if err == nil && fsync {
		err = unix.Fsync(fd)
	}
	if closeErr := unix.Close(fd); err == nil {
		err = closeErr
	}
	return err
}
