package webhook

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const claimsInput = `{apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: disks}, provisioner: csi.remora.dev,
  parameters: {class: default, mode: block, fs: xfs}}
---
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: web}, spec: {storageClassName: disks, resources: {requests: {storage: 2Gi}}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 1
  template:
    spec:
      containers: [{name: app, image: app, volumeMounts: [{name: files, mountPath: /files}]}]
      volumes: [{name: files, persistentVolumeClaim: {claimName: web}}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  replicas: 2
  template:
    metadata:
      annotations:
    spec:
      containers: [{name: app, image: app, volumeMounts: [{name: data, mountPath: /data}, {name: tmp, mountPath: /tmp}, {name: logs, mountPath: /logs}]}]
      volumes:
        - {name: tmp, ephemeral: {volumeClaimTemplate: {spec: {storageClassName: remora, resources: {requests: {storage: 3Gi}}}}}}
  volumeClaimTemplates:
    - {metadata: {name: data}, spec: {storageClassName: remora, resources: {requests: {storage: 1Gi}}}}
    - {metadata: {name: logs}, spec: {storageClassName: other, resources: {requests: {storage: 1Gi}}}}
`

func TestDevModeServesClaims(t *testing.T) {
	type volume struct {
		name, class, fs string
		gibibytes       int64
	}
	out, err := Inject([]File{{"in", []byte(claimsInput)}}, Options{Mode: Dev})
	require.NoError(t, err)
	var got []volume
	for _, w := range out.Workloads {
		for _, v := range w.Spec.Volumes {
			got = append(got, volume{v.Name, v.Class, v.FSType, v.Size >> 30})
		}
	}
	require.ElementsMatch(t, []volume{{"files", "default", "xfs", 2}, {"data", "replicated", "", 1}}, got)

	out, err = Inject([]File{{"in", []byte(claimsInput)}}, Options{Mode: Node})
	require.NoError(t, err)
	require.Equal(t, claimsInput, string(out.Files[0].Data), "in a cluster, the claims must stay")
}

func TestDevModeRejectsClaims(t *testing.T) {
	for _, c := range []struct{ old, with, want string }{
		{"replicas: 1", "replicas: 2", "is shared with other pods of this workload"},
		{"{name: tmp, ephemeral: {", "{name: tmp, persistentVolumeClaim: {claimName: web}, x: {", "is shared with StatefulSet"},
		{"fs: xfs", "fss: xfs", "is an unknown parameter"},
		{"storageClassName: disks", "storageClassName: disks, dataSource: {kind: PersistentVolumeClaim, name: a}", "use a cluster"},
		{"storageClassName: disks", "storageClassName: disks, volumeMode: Block", "spec.volumeMode"},
		{"storage: 2Gi", "storage: 7Ei", "spec.resources.requests.storage"},
	} {
		_, err := Inject([]File{{"in", []byte(strings.Replace(claimsInput, c.old, c.with, 1))}}, Options{Mode: Dev})
		require.ErrorContains(t, err, c.want)
		require.NotContains(t, err.Error(), "replaces", "the user wrote no such annotation")
	}
}

func TestDevModeChecksSharedClaims(t *testing.T) {
	const shared = "storageClassName: remora-shared, accessModes: [ReadWriteMany]"
	inject := func(fields string) error {
		_, err := Inject([]File{{"in", []byte(strings.Replace(claimsInput, "storageClassName: disks", fields, 1))}}, Options{Mode: Dev})
		return err
	}
	require.NoError(t, inject(shared))
	require.ErrorContains(t, inject(shared+", dataSource: {kind: PersistentVolumeClaim, name: a}"), "would start empty")
	require.ErrorContains(t, inject(shared+", volumeMode: Block"), "spec.volumeMode")
}

func TestDevModeAppliesTheAnnotationsOfAClaim(t *testing.T) {
	input := strings.Replace(claimsInput, "metadata: {name: web}, spec", `metadata: {name: web, annotations: {remora.dev/trace: "off"}}, spec`, 1)
	out, err := Inject([]File{{"in", []byte(input)}}, Options{Mode: Dev})
	require.NoError(t, err)
	require.Regexp(t, `files.remora.dev/trace: .?off`, string(out.Files[0].Data))
}

func TestTheShippedBlockClassInDevMode(t *testing.T) {
	input := strings.Replace(claimsInput, "storageClassName: remora, resources: {requests: {storage: 1Gi", "storageClassName: remora-block, resources: {requests: {storage: 1Gi", 1)
	out, err := Inject([]File{{"in", []byte(input)}}, Options{Mode: Dev})
	require.NoError(t, err)
	require.Contains(t, string(out.Files[0].Data), "data.remora.dev/mode: block")
}
