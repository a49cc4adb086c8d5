apiVersion: apps/v1
kind: StatefulSet
metadata: {name: unasked}
spec:
  template:
    metadata: {annotations: {remora.dev/volumes: "data, conf", data.remora.dev/size: 1Gi, conf.remora.dev/size: 1Gi}}
    spec:
      containers: [{name: app, volumeMounts: [{name: data, mountPath: /data}, {name: conf, mountPath: /conf}]}]
      volumes: [{name: conf, hostPath: {path: /conf}}]
  volumeClaimTemplates: [{metadata: {name: data}}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: shared}
spec:
  replicas: 3
  template:
    metadata:
      annotations: {remora.dev/volumes: "data, conf, other", data.remora.dev/size: 1Gi, data.remora.dev/replaces: claim, conf.remora.dev/size: 1Gi, conf.remora.dev/replaces: claims,
        other.remora.dev/replaces: claim, other.remora.dev/size: 1Gi}
    spec:
      containers: [{name: app, volumeMounts: [{name: data, mountPath: /data}, {name: conf, mountPath: /conf}, {name: other, mountPath: /other}]}]
      volumes: [{name: data, persistentVolumeClaim: {claimName: all}}, {name: other, nfs: {path: /x, server: nas}}]
---
apiVersion: v1
kind: Pod
metadata:
  name: db-0
  namespace: shop
  ownerReferences: [{apiVersion: apps/v1, kind: StatefulSet, name: db, uid: x, controller: true}]
  annotations: {remora.dev/volumes: data, data.remora.dev/size: 1Gi, data.remora.dev/replaces: claim}
spec:
  containers: [{name: app, volumeMounts: [{name: data, mountPath: /data}]}]
  volumes: [{name: data, persistentVolumeClaim: {claimName: data-db-0}}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: node}
spec:
  template:
    metadata: {annotations: {remora.dev/volumes: "docker, zone", docker.remora.dev/replaces: hostPath, docker.remora.dev/size: 1Gi, zone.remora.dev/size: 1Gi}}
    spec:
      containers: [{name: app, volumeMounts: [{name: docker, mountPath: /var/run/docker.sock}, {name: zone, mountPath: /zone}]}]
      volumes:
        - {name: docker, hostPath: {path: /var/run/docker.sock}}
        - {name: zone, hostPath: {path: /srv/zone, type: FileOrCreate}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: both}
spec:
  template:
    metadata: {annotations: {remora.dev/volumes: data}}
    spec:
      containers: [{name: app, volumeMounts: [{name: data, mountPath: /data}]}]
      volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]
  volumeClaimTemplates: [{metadata: {name: data}, spec: {resources: {requests: {storage: 300Gi}}}}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: wiki}
spec:
  template:
    metadata: {annotations: {remora.dev/volumes: pages, pages.remora.dev/class: default}}
    spec:
      containers: [{name: app, volumeMounts: [{name: pages, mountPath: /data}]}]
      volumes: [{name: pages, persistentVolumeClaim: {claimName: pages}}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: misnamed}
spec:
  volumeClaimTemplates: [{metadata: {name: pgdata}}]
  template:
    metadata: {annotations: {remora.dev/volumes: data, data.remora.dev/size: 1Gi, data.remora.dev/replaces: claim}}
    spec:
      containers: [{name: app, image: web, volumeMounts: [{name: data, mountPath: /data}]}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: reader}
spec:
  template:
    metadata: {annotations: {remora.dev/volumes: data, data.remora.dev/size: 1Gi, data.remora.dev/replaces: claim}}
    spec:
      containers: [{name: app, image: web, volumeMounts: [{name: data, mountPath: /data}]}]
      volumes: [{name: data, persistentVolumeClaim: {claimName: models, readOnly: true}}]
