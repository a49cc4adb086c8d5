# The VolumeGroupSnapshotClass for Remora's claims (docs/backup/snapshots.md#volumegroupsnapshots). It is not part of the
# installation, because it needs the group CRDs of Kubernetes' snapshot-controller.
apiVersion: groupsnapshot.storage.k8s.io/v1
kind: VolumeGroupSnapshotClass
metadata:
  name: remora
  annotations: {groupsnapshot.storage.kubernetes.io/is-default-class: "true"}
  labels: {velero.io/csi-volumegroupsnapshot-class: "true"}
driver: csi.remora.dev
deletionPolicy: Delete
