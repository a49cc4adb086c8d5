# A Git server. Its pod uses the Volume data-git-0 regardless of the pod's name, and a replacement pod takes it over.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: git
spec:
  replicas: 1
  # Only one pod can own a volume, so the old pod must stop first. RollingUpdate with maxSurge: 0 also works.
  strategy:
    type: Recreate
  selector:
    matchLabels:
      app: git
  template:
    metadata:
      labels:
        app: git
      annotations:
        remora.dev/volumes: data
        data.remora.dev/size: 20Gi
        data.remora.dev/trace: slow # trace only slow I/O
    spec:
      containers:
        - name: gitea
          image: gitea/gitea:1.22
          ports:
            - name: http
              containerPort: 3000
          volumeMounts:
            - name: data
              mountPath: /data
