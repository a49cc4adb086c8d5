package telemetry

import (
	"math/bits"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// numBuckets bounds, each twice the one before: from 1 to 2^24 units, and one bucket above. With a unit of a microsecond
// that is up to 16.8 s.
const numBuckets = 25

// log2Histogram counts values in buckets whose bounds are powers of two. It costs two atomic additions a value;
// client_golang's Observe searches its bounds and costs several times that.
type log2Histogram struct {
	sum    atomic.Uint64
	bucket [numBuckets + 1]atomic.Uint64
}

// observe counts a value of so many units; sum is the same value in a finer unit, if there is one.
func (h *log2Histogram) observe(units, sum uint64) {
	h.bucket[bucketOf(units)].Add(1)
	h.sum.Add(sum)
}

// bucketOf: 2 -> 1, 3 and 4 -> 2. Bounds are inclusive, as Prometheus has them.
func bucketOf(units uint64) int { return min(bits.Len64(max(units, 1)-1), numBuckets) }

func bucketOfNanos(n uint64) int { return bucketOf((n + 999) / 1000) }

// histogram is a metric with the bounds multiplied by unit.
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

// observeNanos counts a duration in microseconds, rounded up. A clock that went back counts as zero.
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

// Buckets counts durations: the i-th those above 2^(i-1) and up to 2^i microseconds, the last all longer ones.
type Buckets [numBuckets + 1]uint64

// Count is the number of all durations.
func (b Buckets) Count() (n uint64) {
	for _, count := range b {
		n += count
	}
	return n
}

// Since is what was counted after an earlier state; all of b if counting has begun again meanwhile.
func (b Buckets) Since(earlier Buckets) (added Buckets) {
	for i := range b {
		if b[i] < earlier[i] {
			return b
		}
		added[i] = b[i] - earlier[i]
	}
	return added
}

// Quantile estimates as Prometheus does, by a line through its bucket; 0 if nothing was counted.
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
