# A Git server. Each pod of the Deployment uses the Volume data-git-0, regardless of the pod's name.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: git
spec:
  replicas: 1
  # A volume has one owner, so the old pod must stop before the new pod starts.
  # RollingUpdate with maxSurge: 0 also works.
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
