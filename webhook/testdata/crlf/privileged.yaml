# leading comment
%YAML 1.1
---   # sep comment
# about the pod
apiVersion: v1
kind: Pod
x-unknown: {keep: me, on: yes}
metadata:
    name: p # name comment
    annotations:
        "remora.dev/volumes": 'data, logs' # vols
        data.remora.dev/size: 1Gi
        logs.remora.dev/size: "2Gi"
        # tail of annotations

        cluster-autoscaler.kubernetes.io/safe-to-evict: "false"
        karpenter.sh/do-not-disrupt: "true"
        remora.dev/status: '{"revision":"1","mode":"privileged","containers":["remora"],"volumes":["data","logs"],"added":["remora-disks","remora-token","logs"],"annotations":["cluster-autoscaler.kubernetes.io/safe-to-evict","karpenter.sh/do-not-disrupt"]}'
    # before spec
spec:
    # containers comment
    containers:
      - name: a
        command: [sh, -c, "echo hi\n"] # run
        args:
          - |
            ---
            text
            # not a comment
          - >-
            folded text more
        volumeMounts:
          # first mount
          - name: data
            mountPath: /data # here
            subPathExpr: $(REMORA_POD_UID)/data
          - name: logs
            mountPath: /logs
            subPathExpr: $(REMORA_POD_UID)/logs
        someNewField: 0x10
        env:
          - name: REMORA_POD_UID
            valueFrom:
                fieldRef:
                    fieldPath: metadata.uid
      - name: b
        volumeMounts:
          # first mount
          - name: data
            mountPath: /data # here
            subPathExpr: $(REMORA_POD_UID)/data
          - name: logs
            mountPath: /logs
            subPathExpr: $(REMORA_POD_UID)/logs
        env:
          - name: REMORA_POD_UID
            valueFrom:
                fieldRef:
                    fieldPath: metadata.uid
    # end of containers
    volumes:
      - name: cfg
        configMap: {name: c} # cm
      - name: data
        hostPath:
            path: /var/lib/remora/.mounts/pods
            type: DirectoryOrCreate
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
      - name: logs
        hostPath:
            path: /var/lib/remora/.mounts/pods
            type: DirectoryOrCreate
    script: |+
        keep

    initContainers:
      - name: remora
        image: remora-storage/remora:0.3.0
        args:
          - sidecar
          - --mode=privileged
          - --volume=name=data,size=1073741824,class=default,replicas=1,sealing=on,trace=every
          - --volume=name=logs,size=2147483648,class=default,replicas=1,sealing=on,trace=every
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
# trailing
...
# after
---
---
kind: ConfigMap
apiVersion: v1
data: {a: yes,   b: "x"}
a: 1
a: 2
