package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"

	"golang.org/x/sys/unix"
)

// operation is a typical application action whose FUSE requests are counted. Operations run in
// table order in one directory, so each operation sees the files and the kernel cache state that
// the earlier operations left.
type operation struct {
	title      string
	count      int
	dropCaches bool                          // drop the page, dentry and inode caches first
	do         func(dir string, i int) error // runs iteration i
}

// files is the number of files that the operations work on.
const files = 1000

func operations() []operation {
	file := func(dir string, i int) string { return filepath.Join(dir, "f"+strconv.Itoa(i)) }
	content := make([]byte, 4096)
	small := content[:1024]
	create := func(dir string, i int) error { return createFile(file(dir, i), small, false) }
	stat := func(dir string, i int) error { var st unix.Stat_t; return unix.Stat(file(dir, i), &st) }
	read := func(dir string, i int) error { return readFile(file(dir, i)) }
	names := func(dir string, _ int) error { return ls(dir, false) }
	attributes := func(dir string, _ int) error { return ls(dir, true) }
	return []operation{
		{title: "create, write 1 KiB, close", count: files, do: create},
		{title: "stat: first time after a write", count: files, do: stat},
		{title: "stat: again", count: files, do: stat},
		{title: "stat: cold cache", count: files, dropCaches: true, do: stat},
		{title: "stat of a missing file: first time", count: files, do: statMissing},
		{title: "stat of a missing file: again", count: files, do: statMissing},
		{title: "open, read 1 KiB, close: cold cache", count: files, dropCaches: true, do: read},
		{title: "open, read 1 KiB, close: again", count: files, do: read},
		{title: "ls of 1,000 names: cold cache", count: 1, dropCaches: true, do: names},
		{title: "ls of 1,000 names: again", count: 1, do: names},
		{title: "ls -l of 1,000 names: cold cache", count: 1, dropCaches: true, do: attributes},
		{title: "ls -l of 1,000 names: again", count: 1, do: attributes},
		{title: "open O_TRUNC, write 1 KiB, close", count: files, do: func(dir string, i int) error { return rewrite(file(dir, i), small) }},
		{title: "chmod", count: files, do: func(dir string, i int) error { return unix.Chmod(file(dir, i), 0o600) }},
		{title: "rename", count: files, do: func(dir string, i int) error { return unix.Rename(file(dir, i), file(dir, i)+"r") }},
		{title: "create, write, fsync, close, rename over", count: files, do: func(dir string, i int) error {
			return replace(file(dir, i)+"r", small)
		}},
		{title: "unlink", count: files, do: func(dir string, i int) error { return unix.Unlink(file(dir, i) + "r") }},
		{title: "mkdir, rmdir", count: files, do: func(dir string, i int) error {
			return errors.Join(unix.Mkdir(file(dir, i), 0o755), unix.Rmdir(file(dir, i)))
		}},
		{title: "append 4 KiB, fsync", count: files, do: writeSync(content, true)},
		{title: "overwrite 4 KiB, fsync", count: files, do: writeSync(content, false)},
	}
}

func statMissing(dir string, i int) error {
	var st unix.Stat_t
	err := unix.Stat(filepath.Join(dir, "none"+strconv.Itoa(i)), &st)
	if errors.Is(err, unix.ENOENT) {
		return nil
	}
	return fmt.Errorf("stat of a missing file: want ENOENT, got %w", err)
}

// readFile opens a file, reads it to the end and closes it.
func readFile(path string) error {
	fd, err := unix.Open(path, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	buf := make([]byte, 64<<10)
	for {
		n, err := unix.Read(fd, buf)
		if n <= 0 {
			return errors.Join(err, unix.Close(fd))
		}
	}
}

// ls lists the operations' directory and checks the number of entries.
func ls(dir string, stat bool) error {
	n, err := listDir(dir, stat)
	if err == nil && n != files {
		err = fmt.Errorf("%s: %d names, want %d", dir, n, files)
	}
	return err
}

// rewrite truncates a file and writes new content in place.
func rewrite(path string, content []byte) error {
	fd, err := unix.Open(path, unix.O_WRONLY|unix.O_TRUNC|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	_, err = unix.Write(fd, content)
	return errors.Join(err, unix.Close(fd))
}

// replace atomically replaces a file by writing, syncing and renaming a temporary file.
func replace(path string, content []byte) error {
	if err := createFile(path+".new", content, true); err != nil {
		return err
	}
	return unix.Rename(path+".new", path)
}

// writeSync returns an operation that writes content to a log file and syncs the file. The first
// iteration opens the file, and creates it if appends is set.
func writeSync(content []byte, appends bool) func(dir string, i int) error {
	fd, flags := -1, unix.O_WRONLY|unix.O_CLOEXEC
	if appends {
		flags |= unix.O_CREAT | unix.O_EXCL
	}
	return func(dir string, i int) (err error) {
		if i == 0 {
			if fd, err = unix.Open(filepath.Join(dir, "log"), flags, 0o644); err != nil {
				return err
			}
		}
		if _, err := unix.Pwrite(fd, content, int64(i*len(content))); err != nil {
			return err
		}
		return unix.Fsync(fd)
	}
}

// listDir reads a directory and returns the number of entries. If stat is set, it also calls lstat
// on every entry.
func listDir(dir string, stat bool) (int, error) {
	names, err := readNames(dir)
	if err != nil || !stat {
		return len(names), err
	}
	var st unix.Stat_t
	for _, name := range names {
		if err := unix.Lstat(filepath.Join(dir, name), &st); err != nil {
			return 0, err
		}
	}
	return len(names), nil
}

func readNames(dir string) ([]string, error) {
	f, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // f is read-only, so no data can be lost
	return f.Readdirnames(-1)
}

type operationArgs struct {
	Index int // index into operations()
	Dir   string
}

// doOperation runs all iterations of one operation. It runs in a worker process.
func doOperation(args operationArgs) error {
	op := operations()[args.Index]
	for i := range op.count {
		if err := op.do(args.Dir, i); err != nil {
			return fmt.Errorf("%s, iteration %d: %w", op.title, i, err)
		}
	}
	return nil
}

// countOperations runs each operation in its own process and counts the resulting FUSE requests. It
// does not measure time.
func countOperations(ctx context.Context, b *bench, s side) (sample, error) {
	if s.metrics == nil {
		return sample{}, nil
	}
	dir := filepath.Join(s.dir, "operations")
	if err := b.shell(ctx, "rm -rf %s && mkdir %s", dir, dir); err != nil {
		return nil, err
	}
	for i, op := range operations() {
		if op.dropCaches {
			if err := b.dropCaches(ctx); err != nil {
				return nil, err
			}
		}
		err := b.countRequests(ctx, s, op.title, func() (float64, error) {
			return float64(op.count), b.worker(ctx, "operation", operationArgs{Index: i, Dir: dir}, nil)
		})
		if err != nil {
			return nil, err
		}
	}
	return sample{}, b.shell(ctx, "rm -rf %s", dir)
}
