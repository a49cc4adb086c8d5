package e2e

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"
)

// writeChunks creates the file args[0] with args[1] chunks of 1 MiB, and args[2] bytes of data in each.
func writeChunks(args []string) error {
	chunks, errChunks := strconv.ParseInt(args[1], 10, 64)
	size, errSize := strconv.Atoi(args[2])
	f, err := os.OpenFile(args[0], os.O_CREATE|os.O_WRONLY|unix.O_DIRECT, 0o600)
	if err = errors.Join(errChunks, errSize, err); err != nil {
		return err
	}
	defer f.Close()
	data := make([]byte, size)
	rand.Read(data)
	for i := range chunks {
		if _, err := f.WriteAt(data, i<<20); err != nil {
			return err
		}
	}
	return f.Sync()
}

// writeFiles creates args[1] small files below the directory args[0].
func writeFiles(args []string) error {
	files, err := strconv.Atoi(args[1])
	for i := 0; i < files && err == nil; i++ {
		dir := filepath.Join(args[0], strconv.Itoa(i/10_000))
		if i%10_000 == 0 {
			err = os.MkdirAll(dir, 0o700)
		}
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, strconv.Itoa(i)), []byte(dir), 0o600))
	}
	return err
}

// keepCommitting writes and syncs the file args[0] until it reads a line. It then writes the start and the
// duration of each commit to the file args[1], in nanoseconds.
func keepCommitting(args []string) error {
	f, err := os.Create(args[0])
	if err != nil {
		return err
	}
	defer f.Close()
	var stop atomic.Bool
	go func() {
		_ = pauseAt("committing") // the end of the input also stops the worker
		stop.Store(true)
	}()
	var report []byte
	for block := make([]byte, 4096); !stop.Load(); time.Sleep(10 * time.Millisecond) {
		began := time.Now()
		_, err := f.WriteAt(block, 0)
		if err = errors.Join(err, f.Sync()); err != nil {
			return err
		}
		report = fmt.Appendln(report, began.UnixNano(), int64(time.Since(began)))
	}
	return os.WriteFile(args[1], report, 0o600)
}

// keepBusy writes small files into each directory in args, and then large blocks with eight writers each.
func keepBusy(args []string) error {
	var all errgroup.Group
	for _, dir := range args {
		all.Go(func() error {
			if err := writeFiles([]string{dir, "200"}); err != nil {
				return err
			}
			var writers errgroup.Group
			for n := range 8 {
				file, chunks := filepath.Join(dir, fmt.Sprint("large", n)), max(64/len(args), 1)
				writers.Go(func() error { return writeChunks([]string{file, strconv.Itoa(chunks), "1048576"}) })
			}
			return writers.Wait()
		})
	}
	return all.Wait()
}
