# A snapshot of all claims with the label app=db, at one point in time (docs/backup/snapshots.md#volumegroupsnapshots).
# To go back to it: kubectl remora snapshot revert monday --restart
apiVersion: groupsnapshot.storage.k8s.io/v1
kind: VolumeGroupSnapshot
metadata: {name: monday}
spec:
  source:
    selector:
      matchLabels: {app: db}
