//go:build kube

package kube

import (
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestDurabilityWrite cuts off the node of a pod that writes without fsync.
// Every write that returned must be on the next node. With the default durability, the pod would
// keep writing to its own replica during the partition.
func TestDurabilityWrite(t *testing.T) {
	const script = `if [ -e /data/file ]; then exec tools wait; fi
dd if=/dev/zero of=/data/file bs=4k count=1 conv=fsync; sync /data; i=0
while :; do i=$((i+1))
printf %-4096s $i | dd of=/data/file bs=4k iflag=fullblock oflag=direct conv=notrunc 2>/dev/null && printf 'wrote %08d\n' $i
sleep 0.05; done`
	for _, mode := range []string{"filesystem", "block"} {
		t.Run(mode, func(t *testing.T) {
			s := newFaultySpace(t)
			s.class(s.name, "{replicas: 3, durability: write}")
			class := s.storageClass("durable", "parameters: {class: "+s.name+", mode: "+mode+"}")
			s.apply(tolerateNodeLoss(claimedStatefulSet("db", class, "1Gi", shell("app", "data", script))))
			p := s.ready("db-0")
			s.inSync(s.bound("data-db-0"), 3)
			writes := func() []string { return regexp.MustCompile(`wrote \d{8}`).FindAllString(s.logOnNode(p, "app"), -1) }
			s.until("a write", func() bool { return len(writes()) > 0 })

			s.clusterCommand("node-cut", p.Spec.NodeName)
			s.podAfter(p)
			s.ready("db-0")
			returned := writes()
			require.GreaterOrEqual(t, s.inPod("db-0", "printf 'wrote %08d' $(cat /data/file)"), returned[len(returned)-1])
			s.clusterCommand("node-resume", p.Spec.NodeName)
			s.waitForHealthyCluster()
		})
	}
}
