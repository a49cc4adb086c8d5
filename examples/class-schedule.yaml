# Snapshots every volume of the class, in all namespaces, each night. See docs/backup/snapshots.md#schedules.
# It uses the local bucket. For an object store, see docs/backup/snapshots.md.
apiVersion: remora.dev/v1alpha1
kind: VolumeClass
metadata: {name: nightly}
spec:
  replicas: 3
  bucket: {local: true}
  snapshots:
    schedule: "0 3 * * *"
    timeZone: Europe/Berlin
    retention: {daily: 7, weekly: 4, monthly: 6}
