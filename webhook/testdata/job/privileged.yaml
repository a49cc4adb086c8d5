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
        cluster-autoscaler.kubernetes.io/safe-to-evict: "false"
        karpenter.sh/do-not-disrupt: "true"
        remora.dev/status: '{"revision":"1","mode":"privileged","containers":["remora"],"volumes":["work"],"added":["remora-disks","remora-token","work"],"annotations":["cluster-autoscaler.kubernetes.io/safe-to-evict","karpenter.sh/do-not-disrupt"]}'
    spec:
      restartPolicy: Never
      containers:
        - name: build
          image: golang:1.27
          command: ["sh", "-c", "cd /work && git clone --depth 1 https://go.googlesource.com/example && cd example/hello && go build"]
          volumeMounts:
            - name: work
              mountPath: /work
              subPathExpr: $(REMORA_POD_UID)/work
          env:
            - name: REMORA_POD_UID
              valueFrom:
                fieldRef:
                  fieldPath: metadata.uid
      volumes:
        - name: remora-disks
          hostPath:
            path: /var/lib/remora
            type: DirectoryOrCreate
        - name: remora-token
          projected:
            sources:
              - serviceAccountToken:
                  expirationSeconds: 3607
                  path: token
              - configMap:
                  name: kube-root-ca.crt
                  items:
                    - key: ca.crt
                      path: ca.crt
            defaultMode: 420
        - name: work
          hostPath:
            path: /var/lib/remora/.mounts/pods
            type: DirectoryOrCreate
      initContainers:
        - name: remora
          image: remora-storage/remora:0.3.0
          args:
            - sidecar
            - --mode=privileged
            - --volume=name=work,size=5368709120,class=default,replicas=1,sealing=on,trace=off
            - --disks=/remora/disks
            - --root=/remora/root
            - --holder=unix:/remora/disks/run/node.sock
            - --authority=unix:/remora/disks/run/node.sock
            - --keys=unix:/remora/disks/run/node.sock
            - --listen=:9440
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: POD_UID
              valueFrom:
                fieldRef:
                  fieldPath: metadata.uid
            - name: NODE_NAME
              valueFrom:
                fieldRef:
                  fieldPath: spec.nodeName
          resources:
            requests:
              cpu: 50m
              memory: 64Mi
          restartPolicy: Always
          volumeMounts:
            - name: remora-disks
              mountPath: /remora/root
              mountPropagation: Bidirectional
            - name: remora-token
              readOnly: true
              mountPath: /var/run/secrets/kubernetes.io/serviceaccount
          readinessProbe:
            exec:
              command:
                - /bin/remora-init
                - ready
                - "09440"
            timeoutSeconds: 30
            periodSeconds: 30
            failureThreshold: 1
          startupProbe:
            exec:
              command:
                - /bin/remora-init
                - ready
                - "09440"
            timeoutSeconds: 30
            periodSeconds: 1
            failureThreshold: 15
          securityContext:
            privileged: true
            runAsUser: 0
            runAsGroup: 0
            runAsNonRoot: false
