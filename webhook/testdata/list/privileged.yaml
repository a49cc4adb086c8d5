{
  "kind": "List",
  "apiVersion": "v1",
  "items": [
    {
      "kind": "PodList",
      "apiVersion": "v1",
      "items": [
        {
          "metadata": {
            "name": "inner",
            "emoji": "😀 <b>",
            "annotations": {
              "remora.dev/volumes": "data",
              "data.remora.dev/size": "1Gi",
              "cluster-autoscaler.kubernetes.io/safe-to-evict": "false",
              "karpenter.sh/do-not-disrupt": "true",
              "remora.dev/status": "{\"revision\":\"1\",\"mode\":\"privileged\",\"containers\":[\"remora\"],\"volumes\":[\"data\"],\"added\":[\"remora-disks\",\"remora-token\",\"data\"],\"annotations\":[\"cluster-autoscaler.kubernetes.io/safe-to-evict\",\"karpenter.sh/do-not-disrupt\"]}"
            }
          },
          "spec": {
            "number": 1.50,
            "containers": [
              {
                "name": "app",
                "volumeMounts": [
                  {
                    "name": "data",
                    "mountPath": "/data",
                    "subPathExpr": "$(REMORA_POD_UID)/data"
                  }
                ],
                "env": [
                  {
                    "name": "REMORA_POD_UID",
                    "valueFrom": {
                      "fieldRef": {
                        "fieldPath": "metadata.uid"
                      }
                    }
                  }
                ]
              }
            ],
            "volumes": [
              {
                "name": "remora-disks",
                "hostPath": {
                  "path": "/var/lib/remora",
                  "type": "DirectoryOrCreate"
                }
              },
              {
                "name": "remora-token",
                "projected": {
                  "sources": [
                    {
                      "serviceAccountToken": {
                        "expirationSeconds": 3607,
                        "path": "token"
                      }
                    },
                    {
                      "configMap": {
                        "name": "kube-root-ca.crt",
                        "items": [
                          {
                            "key": "ca.crt",
                            "path": "ca.crt"
                          }
                        ]
                      }
                    }
                  ],
                  "defaultMode": 420
                }
              },
              {
                "name": "data",
                "hostPath": {
                  "path": "/var/lib/remora/.mounts/pods",
                  "type": "DirectoryOrCreate"
                }
              }
            ],
            "initContainers": [
              {
                "name": "remora",
                "image": "remora-storage/remora:0.3.0",
                "args": [
                  "sidecar",
                  "--mode=privileged",
                  "--volume=name=data,size=1073741824,class=default,replicas=1,sealing=on,trace=every",
                  "--disks=/remora/disks",
                  "--root=/remora/root",
                  "--holder=unix:/remora/disks/run/node.sock",
                  "--authority=unix:/remora/disks/run/node.sock",
                  "--keys=unix:/remora/disks/run/node.sock",
                  "--listen=:9440"
                ],
                "env": [
                  {
                    "name": "POD_NAME",
                    "valueFrom": {
                      "fieldRef": {
                        "fieldPath": "metadata.name"
                      }
                    }
                  },
                  {
                    "name": "POD_NAMESPACE",
                    "valueFrom": {
                      "fieldRef": {
                        "fieldPath": "metadata.namespace"
                      }
                    }
                  },
                  {
                    "name": "POD_UID",
                    "valueFrom": {
                      "fieldRef": {
                        "fieldPath": "metadata.uid"
                      }
                    }
                  },
                  {
                    "name": "NODE_NAME",
                    "valueFrom": {
                      "fieldRef": {
                        "fieldPath": "spec.nodeName"
                      }
                    }
                  }
                ],
                "resources": {
                  "requests": {
                    "cpu": "50m",
                    "memory": "64Mi"
                  }
                },
                "restartPolicy": "Always",
                "volumeMounts": [
                  {
                    "name": "remora-disks",
                    "mountPath": "/remora/root",
                    "mountPropagation": "Bidirectional"
                  },
                  {
                    "name": "remora-token",
                    "readOnly": true,
                    "mountPath": "/var/run/secrets/kubernetes.io/serviceaccount"
                  }
                ],
                "readinessProbe": {
                  "exec": {
                    "command": [
                      "/bin/remora-init",
                      "ready",
                      "09440"
                    ]
                  },
                  "timeoutSeconds": 30,
                  "periodSeconds": 30,
                  "failureThreshold": 1
                },
                "startupProbe": {
                  "exec": {
                    "command": [
                      "/bin/remora-init",
                      "ready",
                      "09440"
                    ]
                  },
                  "timeoutSeconds": 30,
                  "periodSeconds": 1,
                  "failureThreshold": 15
                },
                "securityContext": {
                  "privileged": true,
                  "runAsUser": 0,
                  "runAsGroup": 0,
                  "runAsNonRoot": false
                }
              }
            ]
          }
        }
      ]
    },
    {
      "apiVersion": "v1",
      "kind": "Secret",
      "metadata": {
        "name": "s"
      }
    }
  ]
}
{"kind":"Pod","apiVersion":"v1","metadata":{"name":"second","annotations":{"remora.dev/volumes":"d","d.remora.dev/size":"1Gi","cluster-autoscaler.kubernetes.io/safe-to-evict":"false","karpenter.sh/do-not-disrupt":"true","remora.dev/status":"{\"revision\":\"1\",\"mode\":\"privileged\",\"containers\":[\"remora\"],\"volumes\":[\"d\"],\"added\":[\"remora-disks\",\"remora-token\",\"d\"],\"annotations\":[\"cluster-autoscaler.kubernetes.io/safe-to-evict\",\"karpenter.sh/do-not-disrupt\"]}"}},"spec":{"containers":[{"name":"app","volumeMounts":[{"name":"d","mountPath":"/d","subPathExpr":"$(REMORA_POD_UID)/d"}],"env":[{"name":"REMORA_POD_UID","valueFrom":{"fieldRef":{"fieldPath":"metadata.uid"}}}]}],"volumes":[{"name":"remora-disks","hostPath":{"path":"/var/lib/remora","type":"DirectoryOrCreate"}},{"name":"remora-token","projected":{"sources":[{"serviceAccountToken":{"expirationSeconds":3607,"path":"token"}},{"configMap":{"name":"kube-root-ca.crt","items":[{"key":"ca.crt","path":"ca.crt"}]}}],"defaultMode":420}},{"name":"d","hostPath":{"path":"/var/lib/remora/.mounts/pods","type":"DirectoryOrCreate"}}],"initContainers":[{"name":"remora","image":"remora-storage/remora:0.3.0","args":["sidecar","--mode=privileged","--volume=name=d,size=1073741824,class=default,replicas=1,sealing=on,trace=every","--disks=/remora/disks","--root=/remora/root","--holder=unix:/remora/disks/run/node.sock","--authority=unix:/remora/disks/run/node.sock","--keys=unix:/remora/disks/run/node.sock","--listen=:9440"],"env":[{"name":"POD_NAME","valueFrom":{"fieldRef":{"fieldPath":"metadata.name"}}},{"name":"POD_NAMESPACE","valueFrom":{"fieldRef":{"fieldPath":"metadata.namespace"}}},{"name":"POD_UID","valueFrom":{"fieldRef":{"fieldPath":"metadata.uid"}}},{"name":"NODE_NAME","valueFrom":{"fieldRef":{"fieldPath":"spec.nodeName"}}}],"resources":{"requests":{"cpu":"50m","memory":"64Mi"}},"restartPolicy":"Always","volumeMounts":[{"name":"remora-disks","mountPath":"/remora/root","mountPropagation":"Bidirectional"},{"name":"remora-token","readOnly":true,"mountPath":"/var/run/secrets/kubernetes.io/serviceaccount"}],"readinessProbe":{"exec":{"command":["/bin/remora-init","ready","09440"]},"timeoutSeconds":30,"periodSeconds":30,"failureThreshold":1},"startupProbe":{"exec":{"command":["/bin/remora-init","ready","09440"]},"timeoutSeconds":30,"periodSeconds":1,"failureThreshold":15},"securityContext":{"privileged":true,"runAsUser":0,"runAsGroup":0,"runAsNonRoot":false}}]}}
{"untouched":  [1,2]}
---
apiVersion: v1
kind: List
items:
- apiVersion: v1
  kind: ConfigMap # untouched
- apiVersion: v1
  kind: Pod
  metadata:
    name: third
    annotations:
      remora.dev/volumes: data
      data.remora.dev/size: 1Gi
      cluster-autoscaler.kubernetes.io/safe-to-evict: "false"
      karpenter.sh/do-not-disrupt: "true"
      remora.dev/status: '{"revision":"1","mode":"privileged","containers":["remora"],"volumes":["data"],"added":["remora-disks","remora-token","data"],"annotations":["cluster-autoscaler.kubernetes.io/safe-to-evict","karpenter.sh/do-not-disrupt"]}'
  spec:
    containers:
    - name: app
      volumeMounts:
      - name: data
        mountPath: /data
        subPathExpr: $(REMORA_POD_UID)/data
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
    - name: data
      hostPath:
        path: /var/lib/remora/.mounts/pods
        type: DirectoryOrCreate
    initContainers:
    - name: remora
      image: remora-storage/remora:0.3.0
      args:
      - sidecar
      - --mode=privileged
      - --volume=name=data,size=1073741824,class=default,replicas=1,sealing=on,trace=every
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
