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

        config.linkerd.io/skip-outbound-ports: "9442"
        remora.dev/status: '{"revision":"1","mode":"node","containers":["remora"],"volumes":["data","logs"],"added":["remora-disks","logs"],"annotations":["config.linkerd.io/skip-outbound-ports","traffic.sidecar.istio.io/excludeOutboundPorts"]}'
        traffic.sidecar.istio.io/excludeOutboundPorts: "9442"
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
          - name: logs
            mountPath: /logs
        someNewField: 0x10
      - name: b
        volumeMounts:
          # first mount
          - name: data
            mountPath: /data # here
          - name: logs
            mountPath: /logs
    # end of containers
    volumes:
      - name: cfg
        configMap: {name: c} # cm
      - name: data
        csi:
            driver: remora.dev
            volumeAttributes:
                kind: mount
                volume: data
      - name: remora-disks
        csi:
            driver: remora.dev
            volumeAttributes:
                kind: disks
      - name: logs
        csi:
            driver: remora.dev
            volumeAttributes:
                kind: mount
                volume: logs
    script: |+
        keep

    initContainers:
      - name: remora
        image: remora-storage/remora:0.3.0
        args:
          - sidecar
          - --mode=node
          - --volume=name=data,size=1073741824,class=replicated,replicas=3,sealing=on,trace=every
          - --volume=name=logs,size=2147483648,class=replicated,replicas=3,sealing=on,trace=every
          - --disks=/remora/disks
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
            mountPath: /remora/disks
        readinessProbe:
            exec:
                command:
                  - /bin/remora-init
                  - ready
                  - "09440"
            timeoutSeconds: 30
            periodSeconds: 30
            failureThreshold: 1
        lifecycle:
            postStart:
                exec:
                    command:
                      - /bin/remora-init
                      - ready
                      - "9440"
        securityContext:
            capabilities:
                drop:
                  - ALL
            privileged: false
            runAsUser: 65534
            runAsGroup: 65534
            runAsNonRoot: true
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            seccompProfile:
                type: RuntimeDefault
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
