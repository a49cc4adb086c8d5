//go:build kube

package kube

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestDurabilityWrite cuts off the node of a pod that writes without fsync, in both modes.
// Every write that returned must be on the next node. With the default durability, the pod would
// keep writing to its own replica during the partition.
func TestDurabilityWrite(t *testing.T) {
	const script = `if [ -e /data/file ]; then exec tools wait; fi
dd if=/dev/zero of=/data/file bs=4k count=1 conv=fsync; sync /data; i=0
while :; do i=$((i+1))
printf %-4096s $i | dd of=/data/file bs=4k iflag=fullblock oflag=direct conv=notrunc 2>/dev/null && printf 'wrote %08d\n' $i
sleep 0.05; done`
	s, modes := newFaultySpace(t), []string{"filesystem", "block"}
	s.class(s.name, "{replicas: 3, durability: write}")
	var volumes, containers []string
	for _, mode := range modes {
		s.apply(claim(mode, s.storageClass(mode, "parameters: {class: "+s.name+", mode: "+mode+"}"), "1Gi"))
		volumes = append(volumes, fmt.Sprintf("{name: %[1]s, persistentVolumeClaim: {claimName: %[1]s}}", mode))
		containers = append(containers, shell(mode, mode, script))
	}
	s.apply(tolerateNodeLoss(`{apiVersion: apps/v1, kind: StatefulSet, metadata: {name: db},
spec: {selector: {matchLabels: {app: db}}, template: ` +
		claimTemplate("db", "volumes: ["+strings.Join(volumes, ", ")+"],", containers...) + "}}"))
	p := s.ready("db-0")
	writes := func(mode string) []string {
		return regexp.MustCompile(`wrote \d{8}`).FindAllString(s.logOnNode(p, mode), -1)
	}
	for _, mode := range modes {
		s.inSync(s.bound(mode), 3)
		s.until("a write in mode "+mode, func() bool { return len(writes(mode)) > 0 })
	}

	s.clusterCommand("node-cut", p.Spec.NodeName)
	s.podAfter(p)
	s.ready("db-0")
	for _, mode := range modes {
		returned := writes(mode)
		stored := s.kubectl("exec", "db-0", "-c", mode, "--", "sh", "-c", "printf 'wrote %08d' $(cat /data/file)")
		require.GreaterOrEqual(t, stored, returned[len(returned)-1], mode)
	}
	s.clusterCommand("node-resume", p.Spec.NodeName)
	s.waitForHealthyCluster()
}
