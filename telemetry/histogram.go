package telemetry

import (
	"math/bits"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// numBuckets is the number of histogram bounds: the powers of two from 1 to 2^24 units, which is
// 16.8 s for microseconds. One extra bucket counts larger values.
const numBuckets = 25

// log2Histogram counts values in buckets whose bounds are powers of two. It costs two atomic
// additions per value. Observe in client_golang searches the bounds and is several times slower.
type log2Histogram struct {
	sum    atomic.Uint64
	bucket [numBuckets + 1]atomic.Uint64
}

// observe counts one value. units selects the bucket, and sum is the same value in the possibly
// finer unit of the histogram's sum.
func (h *log2Histogram) observe(units, sum uint64) {
	h.bucket[bucketOf(units)].Add(1)
	h.sum.Add(sum)
}

// bucketOf returns the bucket index of a value: 2 maps to 1, and 3 and 4 map to 2. Upper bounds are
// inclusive, as in Prometheus.
func bucketOf(units uint64) int { return min(bits.Len64(max(units, 1)-1), numBuckets) }

func bucketOfNanos(n uint64) int { return bucketOf((n + 999) / 1000) }

// histogram converts b to a Prometheus histogram whose bounds are multiplied by unit.
func histogram(d *prometheus.Desc, b Buckets, unit, sum float64, labels ...string) prometheus.Metric {
	var count uint64
	bounds := make(map[float64]uint64, numBuckets)
	for i := range numBuckets {
		count += b[i]
		bounds[float64(uint64(1)<<i)*unit] = count
	}
	return prometheus.MustNewConstHistogram(d, b.Count(), sum, bounds, labels...)
}

func seconds(nanos uint64) float64 { return float64(nanos) * 1e-9 }

// observeNanos counts a duration, rounded up to microseconds. A negative duration counts as zero.
func (h *log2Histogram) observeNanos(d int64) {
	n := uint64(max(d, 0))
	h.observe((n+999)/1000, n)
}

func (h *log2Histogram) buckets() (b Buckets) {
	for i := range b {
		b[i] = h.bucket[i].Load()
	}
	return b
}

// Buckets is a latency histogram. Bucket i counts durations above 2^(i-1) and up to 2^i
// microseconds, and the last bucket counts all longer durations.
type Buckets [numBuckets + 1]uint64

// Count returns the total number of observations.
func (b Buckets) Count() (n uint64) {
	for _, count := range b {
		n += count
	}
	return n
}

// Since returns the observations added since the earlier state. It returns all of b if the counters
// were reset in between.
func (b Buckets) Since(earlier Buckets) (added Buckets) {
	for i := range b {
		if b[i] < earlier[i] {
			return b
		}
		added[i] = b[i] - earlier[i]
	}
	return added
}

// Quantile estimates the q-quantile by linear interpolation within a bucket, as Prometheus does. It
// returns 0 for an empty histogram.
func (b Buckets) Quantile(q float64) time.Duration {
	rank := q * float64(b.Count())
	for i, count := range b {
		if count > 0 && rank <= float64(count) {
			lower, upper := 1<<i/2*time.Microsecond, time.Microsecond<<min(i, numBuckets-1)
			return lower + time.Duration(float64(upper-lower)*rank/float64(count))
		}
		rank -= float64(count)
	}
	return 0
}
