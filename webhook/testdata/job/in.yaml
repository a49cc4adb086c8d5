# A job with a scratch volume. The sidecar ends when the job's container does.
apiVersion: batch/v1
kind: Job
metadata:
  name: build
spec:
  backoffLimit: 2
  template:
    metadata:
      annotations:
        remora.dev/volumes: work
        work.remora.dev/size: 5Gi
        work.remora.dev/trace: "off" # in quotes: a bare off is false to Kubernetes
    spec:
      restartPolicy: Never
      containers:
        - name: build
          image: golang:1.27
          command: ["sh", "-c", "cd /work && git clone --depth 1 https://go.googlesource.com/example && cd example/hello && go build"]
          volumeMounts:
            - name: work
              mountPath: /work
