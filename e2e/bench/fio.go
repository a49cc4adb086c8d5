package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

// prepareFiles returns a function that creates count files of size bytes, named prefix0, prefix1
// and so on. Each file is written in full with 1 MiB writes of random data and then synced, so that
// both sides get the same layout without holes or unwritten extents.
func prepareFiles(prefix string, count int, size int64) func(context.Context, *bench, side) error {
	return func(ctx context.Context, b *bench, s side) error {
		for i := range count {
			args := fileArgs{File: filepath.Join(s.dir, prefix+strconv.Itoa(i)), Size: size}
			if err := b.worker(ctx, "lay", args, nil); err != nil {
				return err
			}
		}
		return nil
	}
}

func randomWrite(prefix string, jobs int, size int64) func(context.Context, *bench, side) (sample, error) {
	return func(ctx context.Context, b *bench, s side) (sample, error) {
		return b.fio(ctx, s, b.cfg.Timed, "--rw=randwrite", "--bs=4k", "--fsync=1", "--time_based",
			"--filename_format="+prefix+"$jobnum", "--numjobs="+strconv.Itoa(jobs), sizeFlag(size))
	}
}

// queuedWrite returns a measurement of direct random writes without fsync, depth at a time.
func queuedWrite(prefix string, size int64, depth int) func(context.Context, *bench, side) (sample, error) {
	return func(ctx context.Context, b *bench, s side) (sample, error) {
		return b.fio(ctx, s, b.cfg.Timed, "--rw=randwrite", "--bs=4k", "--direct=1", "--ioengine=libaio", "--time_based",
			"--iodepth="+strconv.Itoa(depth), "--filename="+prefix+"0", sizeFlag(size))
	}
}

// sharedFileWrite is like randomWrite, but all jobs use one file and so contend for its inode lock.
func sharedFileWrite(prefix string, jobs int, size int64) func(context.Context, *bench, side) (sample, error) {
	return func(ctx context.Context, b *bench, s side) (sample, error) {
		return b.fio(ctx, s, b.cfg.Timed, "--rw=randwrite", "--bs=4k", "--fsync=1", "--time_based",
			"--numjobs="+strconv.Itoa(jobs), "--filename="+prefix+"0", sizeFlag(size))
	}
}

func overwrite8k(prefix string, size int64) func(context.Context, *bench, side) (sample, error) {
	return func(ctx context.Context, b *bench, s side) (sample, error) {
		return b.fio(ctx, s, b.cfg.Timed, "--rw=randwrite", "--bs=8k", "--fdatasync=1", "--time_based",
			"--filename_format="+prefix+"$jobnum", sizeFlag(size))
	}
}

// sequentialWrite returns a measurement that writes a new file each time. It does not use fio,
// because the rate that fio reports excludes the fsync of --end_fsync and so measures only the page
// cache.
func sequentialWrite(size int64) func(context.Context, *bench, side) (sample, error) {
	return func(ctx context.Context, b *bench, s side) (sample, error) {
		if s.fio != "" {
			return b.fio(ctx, s, 0, "--rw=write", "--bs=1M", sizeFlag(size))
		}
		before := b.readCost(ctx, s)
		var got sample
		if err := b.worker(ctx, "write", fileArgs{File: filepath.Join(s.dir, "w4.0"), Size: size}, &got); err != nil {
			return nil, err
		}
		b.settledCost(ctx, s).addTo(got, before, size/mib, size)
		return got, nil
	}
}

// sequentialRead returns a measurement that reads a file once with a cold page cache, once more to
// warm the cache, and then repeatedly for two seconds.
func sequentialRead(prefix string, size int64) func(context.Context, *bench, side) (sample, error) {
	return func(ctx context.Context, b *bench, s side) (sample, error) {
		read := []string{"--rw=read", "--bs=1M", "--filename_format=" + prefix + "$jobnum", sizeFlag(size)}
		cold, err := b.fio(ctx, s, 0, append(read, "--invalidate=1")...)
		if err != nil {
			return nil, fmt.Errorf("cold read: %w", err)
		}
		if _, err := b.fio(ctx, s, 0, append(read, "--invalidate=0")...); err != nil {
			return nil, fmt.Errorf("warm-up read: %w", err)
		}
		hot, err := b.fio(ctx, s, 2*time.Second, append(read, "--invalidate=0", "--time_based")...)
		if err != nil {
			return nil, fmt.Errorf("hot read: %w", err)
		}
		return sample{"cold_mib_s": cold["mib_s"], "hot_mib_s": hot["mib_s"]}, nil
	}
}

func randomRead(prefix string, size int64, direct bool, depth int) func(context.Context, *bench, side) (sample, error) {
	return func(ctx context.Context, b *bench, s side) (sample, error) {
		args := []string{"--rw=randread", "--bs=4k", "--time_based", "--filename_format=" + prefix + "$jobnum", sizeFlag(size)}
		if direct {
			args = append(args, "--direct=1")
		}
		if depth > 1 {
			args = append(args, "--ioengine=libaio", "--iodepth="+strconv.Itoa(depth))
		}
		return b.fio(ctx, s, b.cfg.Timed, args...)
	}
}

func sizeFlag(n int64) string { return "--size=" + strconv.FormatInt(n, 10) }

// fioReport is the subset of fio's JSON output that bench uses.
type fioReport struct {
	Jobs []struct {
		Error int          `json:"error"`
		Read  fioDirection `json:"read"`
		Write fioDirection `json:"write"`
		Sync  struct {
			Latency fioLatency `json:"lat_ns"`
		} `json:"sync"`
	} `json:"jobs"`
}

type fioDirection struct {
	Bytes    int64      `json:"io_bytes"`
	Total    int64      `json:"total_ios"`
	IOPS     float64    `json:"iops"`
	PerSec   float64    `json:"bw_bytes"`
	Complete fioLatency `json:"clat_ns"`
}

type fioLatency struct {
	Percentile map[string]float64 `json:"percentile"`
}

// fio measures fio's first job group in the side's directory. The sample contains iops, mib_s, latencies
// and, for a volume, the sidecar's cost per operation. If run is 0, the job runs until it has
// transferred its full size.
func (b *bench) fio(ctx context.Context, s side, run time.Duration, args ...string) (sample, error) {
	common := []string{"--directory=" + s.dir, "--ioengine=psync", "--group_reporting", "--output-format=json"}
	if !slices.ContainsFunc(args, func(arg string) bool { return strings.HasPrefix(arg, "--name=") }) {
		common = slices.Insert(common, 0, "--name=bench")
	}
	if run > 0 {
		common = append(common, fmt.Sprintf("--runtime=%dms", run.Milliseconds()))
	}
	args = append(common, args...)
	before := b.readCost(ctx, s)
	out, err := b.run(ctx, run+2*time.Minute, exec.Command(cmp.Or(s.fio, "fio"), args...))
	if err != nil {
		return nil, err
	}
	after := b.settledCost(ctx, s)
	var report fioReport
	if err := json.Unmarshal(out, &report); err != nil {
		return nil, fmt.Errorf("parse fio report %.200q: %w", out, err)
	}
	if len(report.Jobs) == 0 || report.Jobs[0].Error != 0 {
		return nil, fmt.Errorf("fio report %.200q: want a job without an error", out)
	}
	job := report.Jobs[0]
	direction := job.Read
	if job.Write.Total > 0 {
		direction = job.Write
	}
	got := sample{"iops": direction.IOPS, "mib_s": direction.PerSec / mib, operationsDone: float64(direction.Total)}
	for _, p := range []string{"50", "99"} {
		got["p"+p+"_us"] = direction.Complete.Percentile[p+".000000"] / 1e3
		if job.Sync.Latency.Percentile != nil {
			got["sync_p"+p+"_us"] = job.Sync.Latency.Percentile[p+".000000"] / 1e3
		}
	}
	after.addTo(got, before, direction.Total, direction.Bytes)
	return got, nil
}
