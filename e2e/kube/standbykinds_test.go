//go:build kube

package kube

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestStandbyOfEachKind demotes all kinds of claims, and promotes them again in the same cluster.
func TestStandbyOfEachKind(t *testing.T) {
	parallel(t)
	b, s := newBackup(t), newLocalSpace(t)
	s.backedClass(b, "")
	sums := map[string]string{}
	for name, k := range map[string]struct{ class, parameters string }{
		"block":  {"replicas: 3, standby: {warm: true}", "mode: block"},
		"cold":   {"replicas: 1, evictAbove: 16Mi, standby: {}", ""},
		"shared": {`replicas: 3, sealing: "off", standby: {lease: 1m}`, "sharing: cluster"},
	} {
		s.class(s.name+"-"+name, fmt.Sprintf(`{ship: 2s, keepFor: 0s, %s, bucket: {url: %q, secret: %s, recoveryKey: %s}}`, k.class, b.url, s.name, b.public))
		class := s.storageClass(name, fmt.Sprintf("parameters: {class: %s-%s, %s}", s.name, name, k.parameters))
		s.apply(either(name == "shared", sharedAcrossNodes, claim)(name, class, "512Mi"))
		s.kubectl("label", "pvc", name, "app=all")
		s.mount(name)
		sums[name] = s.writeRandom(name, "/data/file", 24)
	}
	for name := range sums {
		s.until("the fence of "+name, func() bool { return s.object(s.bound(name)).Status.Standby.ActiveToken != "" })
		s.inPod(name, "echo unsynced >/data/last")
	}
	s.kubectl("delete", "pods", "--all")
	for range 2 { // the second time, nothing has been written
		s.mustRemora("standby", "demote", "-l", "app=all")
		require.Regexp(t, `cold +Standby +none \(demoted\) +- +0s`, s.mustRemora("standby", "status"))
		s.mustRemora("standby", "promote", "-l", "app=all")
	}
	for name, sum := range sums {
		s.mount(name)
		require.Equal(t, sum, s.readDirect(name, "/data/file"), name)
		require.Equal(t, "unsynced", strings.TrimSpace(s.inPod(name, "cat /data/last; rm /data/last; sync /data")), name)
		s.mustRemora("snapshot", "create", name)
	}
	s.requireSameReplicas(s.bound("block"))
	s.requireSameReplicas(s.bound("shared"))
}
