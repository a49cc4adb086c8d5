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

        remora.dev/status: '{"revision":"1","mode":"dev","containers":["remora"],"volumes":["data","logs"],"added":["remora-disks","remora-run","remora-volumes","remora-keys","logs"]}'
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
        emptyDir: {}
      - name: remora-disks
        emptyDir: {}
      - name: remora-run
        emptyDir: {}
      - name: remora-volumes
        emptyDir: {}
      - name: remora-keys
        emptyDir: {}
      - name: logs
        emptyDir: {}
    script: |+
        keep

    initContainers:
      - name: remora
        image: remora-storage/remora:0.3.0
        args:
          - sidecar
          - --mode=dev
          - --volume=name=data,size=1073741824,class=replicated,replicas=3,sealing=on,trace=every
          - --volume=name=logs,size=2147483648,class=replicated,replicas=3,sealing=on,trace=every
          - --disks=/remora/disks
          - --listen=unix:/remora/run/sidecar.sock
          - --holder=unix:/remora/run/holder.sock
          - --authority=file:/remora/volumes
          - --keys=file:/remora/keys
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
          - name: remora-run
            mountPath: /remora/run
          - name: remora-volumes
            mountPath: /remora/volumes
          - name: remora-keys
            mountPath: /remora/keys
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
