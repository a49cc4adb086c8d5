package main

import (
	"context"
	"slices"
)

// workload is one benchmark that runs on every side.
type workload struct {
	name string
	// extra workloads run only with -all or when named in -only.
	extra bool
	// latency workloads are the default on emulated hardware, and the others are the default without it.
	latency bool
	// startsServer means that measure prepares the caches and starts the delays itself, as with bench.measureCold.
	startsServer bool
	// warm requests a discarded warm-up run before each measurement; see bench.measure.
	warm bool
	// fio means that the workload also runs on a side that only has a replacement for fio.
	fio bool
	// prepare, if not nil, runs once per side and is not measured.
	prepare func(context.Context, *bench, side) error
	// measure runs once per round and side, starting with an empty page cache.
	measure func(context.Context, *bench, side) (sample, error)
	// rows selects the metrics that the table shows.
	rows []row
	// counts, if set, is the title under which the workload's FUSE requests are reported. The
	// sample must then include operationsDone.
	counts string
}

// operationsDone is the metric that holds the number of application operations in a sample.
const operationsDone = "operations"

// sample maps metric names to the values of one measurement. Metrics without a row appear only in
// the JSON report.
type sample map[string]float64

// row describes one line of the result table.
type row struct {
	metric     string
	title      string
	unit       string
	limit      float64 // maximum value for one replica in filesystem mode; 0 means no limit
	volumeOnly bool    // the baseline has no such metric
}

// workloads returns all workloads. Their sizes are chosen so that the default set takes less
// than ten minutes.
func workloads() []workload {
	return slices.Concat(writes(), replication(), reads(), sizes(), metadata(), databases(), trees(), latencyWorkloads(), applications())
}

func writes() []workload {
	return []workload{
		{name: "w1", fio: true, prepare: prepareFiles("w1.", 1, 256*mib), measure: randomWrite("w1.", 1, 256*mib), counts: "4 KiB random write, fsync (w1)", rows: []row{
			{metric: "iops", title: "4 KiB random write + fsync, 1 job", unit: "IOPS"},
			{metric: "cpu_us", title: "  CPU of the sidecar per operation", unit: "us", volumeOnly: true},
			{metric: "amplification", title: "  write amplification", unit: "x", volumeOnly: true},
		}},
		{name: "w2", fio: true, prepare: prepareFiles("w2.", 4, 64*mib), measure: randomWrite("w2.", 4, 64*mib), rows: []row{
			{metric: "iops", title: "4 KiB random write + fsync, 4 jobs", unit: "IOPS"},
			{metric: "cpu_us", title: "  CPU of the sidecar per operation", unit: "us", volumeOnly: true},
		}},
		{name: "w2s", fio: true, prepare: prepareFiles("s.", 1, 256*mib), measure: sharedFileWrite("s.", 16, 256*mib), rows: []row{
			{metric: "iops", title: "4 KiB random write + fsync, 16 jobs, one file", unit: "IOPS"},
		}},
		{name: "w2q", fio: true, prepare: prepareFiles("q.", 1, 256*mib), measure: queuedWrite("q.", 256*mib, 16), rows: []row{
			{metric: "iops", title: "4 KiB random write, O_DIRECT, depth 16", unit: "IOPS"},
		}},
		{name: "amp", prepare: prepareFiles("a.", 1, 256*mib), measure: overwrite8k("a.", 256*mib), rows: []row{
			{metric: "iops", title: "8 KiB random overwrite + fdatasync", unit: "IOPS"},
			{metric: "amplification", title: "  write amplification", unit: "x", volumeOnly: true, limit: 2.2},
		}},
		{name: "w4", fio: true, warm: true, measure: sequentialWrite(512 * mib), rows: []row{
			{metric: "mib_s", title: "sequential write 1 MiB, fsync at the end", unit: "MiB/s"},
			{metric: "cpu_us", title: "  CPU of the sidecar per MiB", unit: "us", volumeOnly: true},
			{metric: "amplification", title: "  write amplification", unit: "x", volumeOnly: true},
		}},
	}
}

func replication() []workload {
	return []workload{{name: "replication", extra: true, measure: replicated, rows: replicationRows()}}
}

func reads() []workload {
	prepare := prepareFiles("r.", 1, 512*mib)
	return []workload{
		{name: "w3", prepare: prepare, measure: randomRead("r.", 512*mib, false, 1), rows: []row{
			{metric: "iops", title: "4 KiB random read, buffered, cold", unit: "IOPS"},
		}},
		{name: "w3d", fio: true, prepare: prepare, measure: randomRead("r.", 512*mib, true, 1), rows: []row{
			{metric: "iops", title: "4 KiB random read, O_DIRECT, depth 1", unit: "IOPS"},
		}},
		{name: "w3q", fio: true, prepare: prepare, measure: randomRead("r.", 512*mib, true, 16), rows: []row{
			{metric: "iops", title: "4 KiB random read, O_DIRECT, depth 16", unit: "IOPS"},
		}},
		{name: "w5", prepare: prepare, measure: sequentialRead("r.", 512*mib), rows: []row{
			{metric: "cold_mib_s", title: "sequential read 1 MiB, cold", unit: "MiB/s"},
			{metric: "hot_mib_s", title: "sequential read 1 MiB, hot", unit: "MiB/s"},
		}},
	}
}

func metadata() []workload {
	return []workload{
		{name: "w6", warm: true, measure: smallFiles(smallFilesArgs{Files: 10_000, Dirs: 10, Size: 1024}), rows: []row{
			{metric: "create", title: "create 10,000 files of 1 KiB in 10 directories", unit: "1/s"},
			{metric: "cpu_us", title: "  CPU of the sidecar per file created", unit: "us", volumeOnly: true},
			{metric: "stat_first", title: "  stat them, first time after the write", unit: "1/s"},
			{metric: "stat", title: "  stat them again: cached entries", unit: "1/s"},
			{metric: "rename", title: "  rename them", unit: "1/s"},
			{metric: "unlink", title: "  unlink them", unit: "1/s"},
		}},
		{name: "w6f", warm: true, measure: smallFiles(smallFilesArgs{Files: 1000, Dirs: 10, Size: 1024, Fsync: true}), rows: []row{
			{metric: "create", title: "create 1,000 files of 1 KiB, fsync each", unit: "1/s"},
			{metric: "cpu_us", title: "  CPU of the sidecar per file", unit: "us", volumeOnly: true},
		}},
		{name: "readdir", prepare: prepareDirs, measure: readDirs, rows: []row{
			{metric: "ten", title: "list 10 directories of 1,000 names, cold", unit: "names/s"},
			{metric: "one", title: "list a directory of 10,000 names, cold", unit: "names/s"},
			{metric: "find", title: "list and stat the 10 directories, cold", unit: "names/s"},
			{metric: "find_hot", title: "  list and stat them again, cached", unit: "names/s"},
		}},
		{name: "requests", measure: countOperations},
		{name: "million", extra: true, measure: million, rows: []row{
			{metric: "create", title: "create 1,000,000 empty files in 1,000 directories", unit: "1/s"},
			{metric: "find", title: "  list and stat them, cold", unit: "names/s"},
			{metric: "created_mib", title: "  memory after creating them (RSS)", unit: "MiB", volumeOnly: true, limit: 120},
			{metric: "listed_mib", title: "  memory after listing them", unit: "MiB", volumeOnly: true, limit: 120},
			{metric: "forgotten_mib", title: "  memory after dropping the inode cache", unit: "MiB", volumeOnly: true, limit: 120},
		}},
	}
}

func databases() []workload {
	return []workload{
		{name: "sqlite", warm: true, measure: sqliteCommits(4000), counts: "SQLite commit (WAL, FULL)", rows: []row{
			{metric: "tps", title: "SQLite commits, WAL, synchronous=FULL", unit: "1/s"},
			{metric: "cpu_us", title: "  CPU of the sidecar per commit", unit: "us", volumeOnly: true},
		}},
		{name: "pgbench", prepare: pgInit(10), measure: pgBench(4), counts: "pgbench transaction, 4 clients", rows: []row{
			{metric: "tps", title: "pgbench, scale 10, 4 clients", unit: "1/s"},
		}},
	}
}

func names() []string {
	var names []string
	for _, w := range workloads() {
		names = append(names, w.name)
	}
	return names
}

// chosen returns the workloads that cfg selects, in table order.
func chosen(cfg Config) []workload {
	return slices.DeleteFunc(withLimits(cfg, workloads()), func(w workload) bool {
		if len(cfg.Only) > 0 {
			return !slices.Contains(cfg.Only, w.name)
		}
		return w.extra && !cfg.All || w.latency != cfg.emulates() || w.name == "tree" && cfg.Linux == ""
	})
}
