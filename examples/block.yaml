# A build machine whose work directory is a block-backed volume: ext4 on a disk that Remora serves.
# See docs/use/block.md.
#
#     make dev F=examples/block.yaml     # mounted at .remora-dev/pods/build-0/data
#     kubectl remora class allow-block replicated NAMESPACE
#     kubectl apply -f examples/block.yaml
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: build
spec:
  serviceName: build
  replicas: 1
  selector:
    matchLabels:
      app: build
  template:
    metadata:
      labels:
        app: build
      annotations:
        remora.dev/volumes: data
        data.remora.dev/size: 4Gi
        data.remora.dev/mode: block
        data.remora.dev/fs: ext4 # ext4 (the default) or xfs
    spec:
      containers:
        - name: build
          image: golang:1.27
          command: [sleep, infinity]
          volumeMounts:
            - name: data
              mountPath: /src
