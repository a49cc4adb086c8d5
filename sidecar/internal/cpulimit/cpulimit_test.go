package cpulimit

import (
	"fmt"
	"testing"
	"testing/fstest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestSample(t *testing.T) {
	for file, groups := range map[string]string{
		"sys/fs/cgroup/cpu.stat":           "0::/\n",
		"sys/fs/cgroup/pod/c/cpu.stat":     "0::/pod/c\n",
		"sys/fs/cgroup/cpu/cpu.stat":       "3:cpuset:/\n2:cpu,cpuacct:/pod/c\n0::/\n",
		"sys/fs/cgroup/cpu/pod/c/cpu.stat": "0::/\n1:cpu:/pod/c\n",
	} {
		root := fstest.MapFS{"proc/self/cgroup": {Data: []byte(groups)}, file: {}}
		m, start := New(root), time.Now()
		sample := func(after time.Duration, periods, throttled int) int {
			root[file].Data = fmt.Appendf(nil, "usage_usec 9\nnr_periods %d\nnr_throttled %d\n", periods, throttled)
			return m.Sample(start.Add(after))
		}
		require.Zero(t, sample(0, 100, 100), file)
		require.Equal(t, 5, sample(2*time.Second, 115, 115), "a short burst")
		require.Equal(t, 50, sample(time.Minute, 700, 400), file)
		require.Zero(t, sample(2*time.Minute, 1300, 400), file)
	}
	require.Zero(t, New(fstest.MapFS{}).Sample(time.Now()))
}
