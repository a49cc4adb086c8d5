# The VolumeSnapshotClass for Remora's claims (docs/backup/snapshots.md#volumesnapshots). It is not part of the installation,
# because it needs the CRDs of Kubernetes' snapshot-controller.
apiVersion: snapshot.storage.k8s.io/v1
kind: VolumeSnapshotClass
metadata:
  name: remora
  annotations: {snapshot.storage.kubernetes.io/is-default-class: "true"}
  labels: {velero.io/csi-volumesnapshot-class: "true"}
driver: csi.remora.dev
deletionPolicy: Delete
