package main

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"
)

const (
	smallSize  = 4096
	syncedTime = time.Second // how long each client issues synced writes
)

// sharedWorkload is a workload of `bench shared`. Each client works in a directory of its own,
// which is new in every round, and has one operation in flight.
//
// drop_caches does not reach the caches inside a FUSE daemon. Files are therefore listed and read
// through mounts that have never accessed them: one mount writes, the next lists, the third reads.
type sharedWorkload struct {
	name, title, unit string
	shift             int // client i uses mount i+shift
	// run is timed, and returns the amount of work in the numerator of unit.
	run func(sharedClient) (float64, error)
	// before and after are not timed, and may be nil.
	before, after func(sharedClient) error
}

// sharedWorkloads returns the workloads in execution order. Readers follow their writers.
func sharedWorkloads() []sharedWorkload {
	return []sharedWorkload{
		{name: "create", title: "create 4 KiB files, no fsync", unit: "files/s",
			before: sharedClient.makeDirs, run: sharedClient.create, after: sharedClient.syncSmall},
		{name: "list", title: "list with attributes (ls -l)", unit: "files/s", shift: 1, run: sharedClient.list},
		{name: "read", title: "read 4 KiB files", unit: "files/s", shift: 2, run: sharedClient.readSmall},
		{name: "synced", title: "append 4 KiB and fsync", unit: "writes/s", run: sharedClient.appendSynced},
		{name: "write-large", title: "sequential write, fsync and close", unit: "MiB/s", run: sharedClient.writeLarge},
		{name: "read-large", title: "sequential read", unit: "MiB/s", shift: 2,
			run: sharedClient.readLarge, after: sharedClient.removeLarge},
	}
}

type sharedArgs struct {
	Workload string
	Dirs     []string // one for each client
	Files    int      // per client
	Size     int64    // bytes per client; a multiple of 1 MiB
}

// runShared runs a workload on all clients concurrently. It returns their total work per second,
// from the common start until the last client has finished.
func runShared(args sharedArgs) (float64, error) {
	all := sharedWorkloads()
	index := slices.IndexFunc(all, func(w sharedWorkload) bool { return w.name == args.Workload })
	if index < 0 {
		return 0, fmt.Errorf("unknown workload %q", args.Workload)
	}
	w, noise := all[index], make([]byte, 16*mib)
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise)
	each := func(do func(sharedClient) error) error {
		if do == nil {
			return nil
		}
		errs := make([]error, len(args.Dirs))
		var wg sync.WaitGroup
		for i, dir := range args.Dirs {
			wg.Go(func() { errs[i] = do(sharedClient{dir: dir, files: args.Files, size: args.Size, noise: noise}) })
		}
		wg.Wait()
		return errors.Join(errs...)
	}
	if err := each(w.before); err != nil {
		return 0, err
	}
	var mu sync.Mutex
	total, start := 0.0, time.Now()
	err := each(func(c sharedClient) error {
		amount, err := w.run(c)
		mu.Lock()
		defer mu.Unlock()
		total += amount
		return err
	})
	rate := total / time.Since(start).Seconds()
	if err != nil {
		return 0, err
	}
	return rate, each(w.after)
}

// sharedClient performs the workloads in one directory of one mount.
type sharedClient struct {
	dir   string
	files int
	size  int64
	noise []byte // incompressible data; read-only
}

func (c sharedClient) smallDir() string   { return filepath.Join(c.dir, "small") }
func (c sharedClient) small(i int) string { return fmt.Sprintf("%s/file-%05d", c.smallDir(), i) }
func (c sharedClient) large() string      { return filepath.Join(c.dir, "large") }
func (c sharedClient) makeDirs() error    { return os.MkdirAll(c.smallDir(), 0o755) }
func (c sharedClient) removeLarge() error { return os.Remove(c.large()) }

// block returns the data of the ith write of the given size.
func (c sharedClient) block(i, size int) []byte { return c.noise[i%(len(c.noise)/size)*size:][:size] }

func (c sharedClient) create() (float64, error) {
	for i := range c.files {
		if err := createFile(c.small(i), c.block(i, smallSize), false); err != nil {
			return 0, fmt.Errorf("create %s: %w", c.small(i), err)
		}
	}
	return float64(c.files), nil
}

// syncSmall flushes the data that a client has buffered, so that no later measurement pays for it.
func (c sharedClient) syncSmall() error {
	for i := range c.files {
		f, err := os.OpenFile(c.small(i), os.O_WRONLY, 0)
		if err != nil {
			return err
		}
		if err := errors.Join(f.Sync(), f.Close()); err != nil {
			return err
		}
	}
	return nil
}

func (c sharedClient) list() (float64, error) {
	entries, err := os.ReadDir(c.smallDir())
	if err != nil {
		return 0, err
	}
	if len(entries) != c.files {
		return 0, fmt.Errorf("list %s: got %d entries, want %d", c.smallDir(), len(entries), c.files)
	}
	for _, entry := range entries {
		if _, err := entry.Info(); err != nil {
			return 0, err
		}
	}
	return float64(c.files), nil
}

func (c sharedClient) readSmall() (float64, error) {
	for i := range c.files {
		got, err := os.ReadFile(c.small(i))
		if err != nil {
			return 0, err
		}
		if !slices.Equal(got, c.block(i, smallSize)) {
			return 0, fmt.Errorf("read %s: the content differs from what was written", c.small(i))
		}
	}
	return float64(c.files), nil
}

func (c sharedClient) appendSynced() (float64, error) {
	f, err := os.Create(filepath.Join(c.dir, "synced"))
	if err != nil {
		return 0, err
	}
	writes := 0
	for start := time.Now(); err == nil && time.Since(start) < syncedTime; writes++ {
		if _, err = f.Write(c.block(writes, smallSize)); err == nil {
			err = f.Sync()
		}
	}
	return float64(writes), errors.Join(err, f.Close())
}

func (c sharedClient) writeLarge() (float64, error) {
	f, err := os.Create(c.large())
	if err != nil {
		return 0, err
	}
	for i := 0; err == nil && int64(i) < c.size/mib; i++ {
		_, err = f.Write(c.block(i, mib))
	}
	return float64(c.size / mib), errors.Join(err, f.Sync(), f.Close())
}

func (c sharedClient) readLarge() (float64, error) {
	f, err := os.Open(c.large())
	if err != nil {
		return 0, err
	}
	defer func() { _ = f.Close() }() // f is read-only, so no data can be lost
	buffer := make([]byte, mib)
	for i := range c.size / mib {
		if _, err := io.ReadFull(f, buffer); err != nil {
			return 0, fmt.Errorf("read %s at %d MiB: %w", c.large(), i, err)
		}
	}
	return float64(c.size / mib), nil
}
