package block

import (
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"
)

func TestDirtyLimit(t *testing.T) {
	for _, c := range []struct {
		name, file, stat string
		want             int64
	}{
		{"on a machine", "memory/pod/sidecar/memory.stat", "hierarchical_memory_limit 268435456\n", 32 << 20},
		{"in a container", "memory/memory.stat", "hierarchical_memory_limit 268435456\n", 32 << 20},
		{"no limit", "memory/memory.stat", "hierarchical_memory_limit 9223372036854771712\n", 0},
		{"v2", "memory.stat", "anon 4096\n", 0},
	} {
		require.Equal(t, c.want, DirtyLimit(fstest.MapFS{
			"proc/self/cgroup":        {Data: []byte("5:cpu:/other\n4:memory:/pod/sidecar\n")},
			"sys/fs/cgroup/" + c.file: {Data: []byte(c.stat)},
		}), c.name)
	}
}
