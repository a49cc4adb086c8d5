# The capabilities that Remora declares to Kubernetes' external storage suite.
StorageClass: {FromExistingClassName: e2e-conformance} # like remora, with a bucket
SnapshotClass: {FromName: true}
GroupSnapshotClass: {FromName: true}
DriverInfo:
  Name: csi.remora.dev
  SupportedSizeRange: {Min: 1Gi}
  Capabilities:
    persistence: true
    block: true
    exec: true
    fsGroup: true
    multipods: true
    controllerExpansion: true
    onlineExpansion: true
    offlineExpansion: true
    readWriteOncePod: true
    capacity: true
    snapshotDataSource: true
    groupSnapshot: true
    pvcDataSource: true
    capReadOnlyMany: true
    RWX: true
