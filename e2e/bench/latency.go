package main

import (
	"context"
	"os"
	"path/filepath"
	"strings"
)

// latencyWorkloads returns the workloads that mostly wait for disks and the network. They are the default
// on emulated hardware.
func latencyWorkloads() []workload {
	const (
		large   = " --filename=large0 --size=256m"
		log     = " --filename=log0 --size=4m --rw=write --fdatasync=1"
		each    = " --filename_format=each$jobnum --size=4m --numjobs=16"
		queued  = large + " --direct=1 --ioengine=libaio --iodepth=32"
		readers = large + " --numjobs=32 --direct=1 --rw=randread"
		beside  = " --name=beside --new_group"
	)
	return []workload{
		fioRow("commit", "4 KiB overwrite + fdatasync", "1/s", log),
		fioRow("append", "4 KiB append + fsync", "1/s", "--filename=new --size=64m --rw=write --fsync=1 --unlink=1 --create_on_open=1"),
		fioRow("commit256k", "256 KiB overwrite + fdatasync", "1/s", large+" --bs=256k --rw=write --fdatasync=1"),
		fioRow("commit16files", "commits, 16 files", "1/s", each+" --rw=randwrite --fdatasync=1"),
		fioRow("commit16onefile", "commits, 16 threads on one file", "1/s", large+" --numjobs=16 --rw=randwrite --fdatasync=1"),
		fioRow("read32threads", "4 KiB reads, 32 threads", "1/s", readers),
		fioRow("read32queued", "4 KiB reads, 32 queued", "1/s", queued+" --rw=randread"),
		fioRow("write32queued", "4 KiB writes, 32 queued", "1/s", queued+" --rw=randwrite --end_fsync=1"),
		fioRow("partial16", "1 KiB overwrites, 16 files", "1/s", each+" --bs=1k --rw=randwrite"),
		fioRow("commit-readers", "commit beside 32 readers", "1/s", log+beside+readers),
		fioRow("commit-bulk", "commit beside a bulk writer", "1/s", log+beside+large+" --bs=1m --rw=write --direct=1"),
		fioRow("seqread", "sequential read", "MiB/s", large+" --bs=1m --rw=read --time_based=0"),
		fioRow("seqwrite", "sequential write", "MiB/s", large+" --bs=1m --rw=write --time_based=0 --io_size=128m --runtime=60 --end_fsync=1"),
		{name: "pgbench32", latency: true, startsServer: true, prepare: pgInit(16), measure: coldPgBench, rows: []row{
			{metric: "tps", title: "pgbench -N, scale 16, 32 clients, cold cache", unit: "1/s"}}},
		{name: "mariadb", latency: true, extra: true, startsServer: true, prepare: prepareMariaDB, measure: measureMariaDB, rows: []row{
			{metric: "tps", title: "MariaDB, sysbench oltp_read_write, 16 clients", unit: "1/s"}}},
	}
}

// fioRow returns a workload that reports the operations per second of its first fio job.
func fioRow(name, title, unit, options string) workload {
	measure := func(ctx context.Context, b *bench, s side) (sample, error) {
		s.sidecars = nil // waiting for their CPU time would take longer than the measurement
		return b.fio(ctx, s, b.cfg.Timed, strings.Fields("--thread --fallocate=none --randrepeat=0 --time_based --name=measured "+options)...)
	}
	return workload{name: name, latency: true, prepare: prepareLatencyFiles, measure: measure,
		rows: []row{{metric: "iops", title: title, unit: unit}}}
}

// prepareLatencyFiles creates the files that all fioRow workloads share, unless they exist.
func prepareLatencyFiles(ctx context.Context, b *bench, s side) error {
	if _, err := os.Stat(filepath.Join(s.dir, "log0")); err == nil {
		return nil
	} else if err := prepareFiles("large", 1, 256*mib)(ctx, b, s); err != nil {
		return err
	} else if err := prepareFiles("each", 16, 4*mib)(ctx, b, s); err != nil {
		return err
	}
	return prepareFiles("log", 1, 4*mib)(ctx, b, s)
}

// measureCold takes a sample from a running server, with an empty page cache and the delays in effect.
func (b *bench) measureCold(ctx context.Context, measure func() (sample, error)) (sample, error) {
	if err := b.dropPageCache(ctx); err != nil {
		return nil, err
	}
	return b.hardware.delayed(measure)
}

func coldPgBench(ctx context.Context, b *bench, s side) (got sample, _ error) {
	p, err := newPostgres(b, s)
	if err != nil {
		return nil, err
	}
	err = p.with(ctx, func() error {
		got, err = b.measureCold(ctx, func() (sample, error) { return p.pgbench(ctx, "-N", "-c", "32", "-M", "prepared") })
		return err
	})
	return got, err
}
