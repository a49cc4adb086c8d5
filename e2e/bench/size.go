package main

import (
	"context"
	"path/filepath"
	"strconv"
)

const (
	smallData = 256 * mib
	// sizeRequests is the number of requests in a measurement of sr. A file of smallData has more
	// blocks than that, so no block is read twice. sw makes four times as many.
	sizeRequests = 50_000
)

// sizes returns the workloads that show whether the cost of a request depends on the amount of data
// in a volume. Compare sides with different values of data in -also.
func sizes() []workload {
	rows := func(title, metric, bytes string) []row {
		return []row{
			{metric: "iops", title: title, unit: "IOPS"},
			{metric: "cpu_us", title: "  CPU of the sidecar per operation", unit: "us", volumeOnly: true},
			{metric: metric, title: bytes, unit: "x", volumeOnly: true},
		}
	}
	return []workload{
		{name: "sr", extra: true, prepare: prepareData, measure: randomOnData("randread", sizeRequests),
			rows: rows("4 KiB random read of all data, cold", "read_amplification", "  read amplification")},
		{name: "sw", extra: true, prepare: prepareData, measure: randomOnData("randwrite", 4*sizeRequests),
			rows: rows("4 KiB random write to all data", "amplification", "  write amplification")},
	}
}

func (s side) dataBytes() int64 { return max(s.dataGiB<<30, smallData) }

func prepareData(ctx context.Context, b *bench, s side) error {
	return b.longWorker(ctx, "lay", fileArgs{File: filepath.Join(s.dir, "data"), Size: s.dataBytes()}, nil)
}

// randomOnData returns a measurement of a fixed number of direct requests, one at a time.
func randomOnData(pattern string, requests int) func(context.Context, *bench, side) (sample, error) {
	return func(ctx context.Context, b *bench, s side) (sample, error) {
		return b.fio(ctx, s, 0, "--rw="+pattern, "--bs=4k", "--direct=1", "--randrepeat=0", "--filename=data",
			sizeFlag(s.dataBytes()), "--io_size="+strconv.Itoa(requests*4096))
	}
}
