package membudget

import (
	"fmt"
	"math"
	"path"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"
)

func TestAccountsBorrowAndReturn(t *testing.T) {
	const most = 1 << 40
	b := New(256 << 20)
	size := b.Size(Records)
	first, second := b.Open(Records), b.Open(Records)
	require.Equal(t, size, first.Limit(size, most), "an idle account leaves its share")
	require.EqualValues(t, 5, first.Limit(size, 5))
	require.Equal(t, size/2, second.Limit(size/2, most), "a share is always available")
	require.Equal(t, size/2, first.Limit(size, most), "the borrower must shrink")
	first.Close()
	first.Close()
	first.Limit(size, most)
	require.Equal(t, size, second.Limit(0, most))

	release := b.Reserve(100 << 20)
	require.Less(t, second.Limit(0, most), size*2/3)
	release()
	require.Equal(t, size, second.Limit(0, most))
}

func TestCgroupLimit(t *testing.T) {
	for name, c := range map[string]struct {
		files map[string]string
		want  int64
	}{
		"none": {nil, math.MaxInt64},
		"v1 without a limit": {map[string]string{"proc/self/cgroup": "2:memory:/\n",
			"sys/fs/cgroup/memory/memory.limit_in_bytes": "9223372036854771712\n"}, math.MaxInt64},
		"v2 ancestor": {map[string]string{"proc/self/cgroup": "0::/pod/sidecar\n",
			"sys/fs/cgroup/pod/sidecar/memory.max": "max\n", "sys/fs/cgroup/pod/memory.max": "300\n"}, 300},
		"v2 node": {map[string]string{"proc/self/cgroup": "0::/kubepods.slice/kubepods-pod1.slice/sidecar\n",
			"sys/fs/cgroup/kubepods.slice/memory.max": "900\n"}, math.MaxInt64},
		"v2 pod": {map[string]string{"proc/self/cgroup": "0::/kubepods/pod1/sidecar\n",
			"sys/fs/cgroup/kubepods/memory.max": "900\n", "sys/fs/cgroup/kubepods/pod1/memory.max": "300\n"}, 300},
		"v1 container": {map[string]string{"proc/self/cgroup": "3:cpu:/x\n2:memory:/outside\n",
			"sys/fs/cgroup/memory/memory.limit_in_bytes": "200\n"}, 200},
	} {
		root := fstest.MapFS{}
		for file, text := range c.files {
			root[file] = &fstest.MapFile{Data: []byte(text)}
		}
		require.Equal(t, c.want, ReadCgroup(root).Limit, name)
	}
}

func TestPortionsAddUpToTheLimit(t *testing.T) {
	const mib = 1 << 20
	for file, stat := range map[string]string{"memory.max": "anon %d\nanon_thp 0\n", "memory/memory.limit_in_bytes": "rss 1\ntotal_rss %d\n"} {
		dir := path.Dir("sys/fs/cgroup/" + file)
		var portions []int64
		for _, own := range []int{10, 20, 370} {
			portions = append(portions, ReadCgroup(fstest.MapFS{
				"proc/self/cgroup":      {Data: []byte("2:memory:/\n0::/\n")},
				"proc/self/status":      {Data: fmt.Appendf(nil, "Name:\tremora\nRssAnon:\t %d kB\n", own<<10)},
				"sys/fs/cgroup/" + file: {Data: fmt.Append(nil, 1000*mib)},
				dir + "/cgroup.procs":   {Data: []byte("1\n7\n9\n")},
				dir + "/memory.stat":    {Data: fmt.Appendf(nil, stat, 400*mib)},
			}).Portion()/mib)
		}
		require.Equal(t, []int64{210, 220, 570}, portions, file)
	}
}
