# Snapshots all volumes of the pods labeled app=db together, every minute. See docs/backup/snapshots.md.
#     make dev F="examples/statefulset.yaml examples/schedule.yaml"
#     bin/remora snapshot group list
# In a cluster, the volumes' class must have a bucket. See docs/backup/snapshots.md.
apiVersion: remora.dev/v1alpha1
kind: SnapshotSchedule
metadata: {name: db}
spec:
  schedule: "* * * * *"
  selector:
    matchLabels: {app: db}
  keep: {last: 3, hourly: 24, daily: 7, weekly: 4}
  # hooks:
  #   before:
  #   - {command: [psql, -U, postgres, -c, CHECKPOINT], timeout: 2m}
