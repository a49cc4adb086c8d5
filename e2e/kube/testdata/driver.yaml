# The capabilities that Remora declares to Kubernetes' external storage suite.
StorageClass: {FromExistingClassName: remora}
DriverInfo:
  Name: csi.remora.dev
  SupportedSizeRange: {Min: 1Gi}
  Capabilities:
    persistence: true
    exec: true
    fsGroup: true
    multipods: true
    controllerExpansion: true
    onlineExpansion: true
    offlineExpansion: true
    readWriteOncePod: true
    capacity: true
