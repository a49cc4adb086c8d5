//go:build kube

package kube

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestRefused checks that invalid or forbidden volume settings are rejected at admission, with a
// message that names the annotation.
func TestRefused(t *testing.T) {
	parallel(t)
	s := newSpace(t)
	pod := func(annotations string) string {
		return barePod("p", "annotations: {remora.dev/volumes: data"+annotations+"}", "", writerContainer("data"))
	}
	for name, c := range map[string]struct{ manifest, want string }{
		"an invalid size":         {pod(", data.remora.dev/size: much"), "data.remora.dev/size"},
		"an unknown class":        {pod(", data.remora.dev/size: 1Gi, data.remora.dev/class: gold"), "gold"},
		"an unknown key":          {pod(", data.remora.dev/size: 1Gi, data.remora.dev/colour: red"), "data.remora.dev/colour"},
		"another image":           {pod(", data.remora.dev/size: 1Gi, remora.dev/image: evil"), "remora.dev/image"},
		"privileged mode":         {pod(", data.remora.dev/size: 1Gi, remora.dev/mode: privileged"), "remora.dev/mode"},
		"a path of the node":      {pod(", data.remora.dev/size: 1Gi, data.remora.dev/path: /etc"), "data.remora.dev/path"},
		"another tenant's volume": {pod(", data.remora.dev/size: 1Gi, data.remora.dev/volume: other/data-db-0"), "data.remora.dev/volume"},
	} {
		require.ErrorContains(t, s.tryApply(c.manifest), c.want, name)
	}
	workload := strings.Replace(statefulSet("db", 1, writerContainer("data")), "size: 8Gi", "size: much", 1)
	require.ErrorContains(t, s.tryApply(workload), "data.remora.dev/size", "a workload must be rejected when it is applied")
	driver := func(labels, attributes string) string {
		return fmt.Sprintf(`{apiVersion: v1, kind: Pod, metadata: {name: p, labels: {%s}}, spec: {%s, containers: [%s],
			volumes: [{name: data, csi: {driver: remora.dev, volumeAttributes: {%s}}}]}}`, labels, podSecurity, writerContainer("data"), attributes)
	}
	for _, labels := range []string{"a: b", `remora.dev/inject: "false"`} {
		for _, attributes := range []string{"kind: disks", "kind: mount, volume: data", `kind: local, volume: data, class: default, size: "1048576"`} {
			require.ErrorContains(t, s.tryApply(driver(labels, attributes)), "remora", "%s, %s", labels, attributes)
		}
	}
}

// TestNotOptedIn checks that, in a namespace without the injection label, an annotated pod does not run on
// its emptyDir, and that the CSI driver refuses to mount a volume that a pod declares directly.
func TestNotOptedIn(t *testing.T) {
	parallel(t)
	s := newSpace(t)
	const emptyDir = "volumes: [{name: data, emptyDir: {}}],"
	s.apply(statefulSet("db", 0, idleContainer()))
	s.kubectl("label", "namespace", s.name, "remora.dev/injection-")
	s.until("the refusal of a new pod template", func() bool {
		_, err := s.try("set", "env", "statefulset/db", "CHANGED=yes", "--dry-run=server")
		return err != nil && strings.Contains(err.Error(), "kubectl label namespace "+s.name)
	})
	require.ErrorContains(t, s.tryApply(barePod("bare", annotated("data"), emptyDir, idleContainer())), "remora.dev/injection=enabled")
	s.kubectl("scale", "statefulset/db", "--replicas=1")
	s.awaitEvent("db", "FailedCreate", "remora.dev/injection=enabled")
	require.Nil(t, s.pod("db-0"))

	s.apply(`{apiVersion: v1, kind: Pod, metadata: {name: helps-itself}, spec: {` + podSecurity + `, containers: [` + writerContainer("data") + `],
		volumes: [{name: data, csi: {driver: remora.dev, volumeAttributes: {kind: mount, volume: data}}}]}}`)
	s.until("an event that names the injection label", func() bool {
		out, err := s.try("get", "events", "--field-selector=involvedObject.name=helps-itself", "-o", "jsonpath={.items[*].message}")
		return err == nil && strings.Contains(out, "remora.dev/injection")
	})
	require.NotEqual(t, "Running", string(s.pod("helps-itself").Status.Phase))
}
