# The shape of api/v1alpha1/volumeclass.go; webhook/spec checks what a schema cannot say.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: volumeclasses.remora.dev
spec:
  group: remora.dev
  scope: Cluster
  names: {plural: volumeclasses, singular: volumeclass, kind: VolumeClass, listKind: VolumeClassList, categories: [remora]}
  versions:
  - name: v1alpha1
    served: true
    storage: true
    additionalPrinterColumns:
    - {name: Engine, type: string, jsonPath: .spec.engine}
    - {name: Replicas, type: integer, jsonPath: .spec.replicas}
    - {name: Default size, type: string, jsonPath: .spec.defaultSize}
    - {name: Max size, type: string, jsonPath: .spec.maxSize}
    - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
    schema:
      openAPIV3Schema:
        type: object
        description: An administrator's named settings of volumes. A pod names it with the annotation VOLUME.remora.dev/class.
        required: [spec]
        properties:
          spec:
            type: object
            properties:
              replicas: {type: integer, minimum: 1, maximum: 7, description: Synchronous copies. Default 1.}
              witness: {type: boolean, description: 'Beside two copies, a witness on a third node: it keeps the log and no content.'}
              durability: {type: string, enum: [fsync, write], description: What an answered write has survived. Default fsync.}
              sealing: {type: string, enum: ["on", "off"], description: Blocks are encrypted and authenticated. Default on.}
              minSize: {x-kubernetes-int-or-string: true, description: The least size that a pod may ask for.}
              maxSize: {x-kubernetes-int-or-string: true, description: The largest size that a pod may ask for.}
              defaultSize: {x-kubernetes-int-or-string: true, description: The size where a pod gives none. Without it the pod must.}
              engine: {type: string, enum: [replicated, local], description: 'What serves the volumes: the sidecar (default), or a directory of the node.'}
              reclaim: {type: string, enum: [Retain, Delete], description: What becomes of a volume whose workload is gone. Default Retain.}
              keepFor: {type: string, pattern: '^([0-9]{1,5}[hms])+$', description: 'How long Delete waits, and how long a deletion can be undone. Default 24h.'}
              failover: {type: string, enum: [auto, never], description: Whether the pods of a lost node are moved. Default auto.}
              nodeSelector: {type: object, additionalProperties: {type: string}, description: Labels of the nodes that get the other copies.}
              sidecar:
                type: object
                properties:
                  resources:
                    type: object
                    description: Of the sidecar. Without it, requests of 50m CPU and 64Mi memory.
                    properties:
                      requests: &quantities
                        type: object
                        properties:
                          cpu: {x-kubernetes-int-or-string: true}
                          memory: {x-kubernetes-int-or-string: true}
                      limits: *quantities
              evictAbove: {x-kubernetes-int-or-string: true, description: How much content each copy keeps on its disk. Dev mode only. Default all.}
              bucket:
                type: object
                description: Where snapshots go.
                required: [url, secret]
                properties:
                  url: {type: string, description: 'https://HOST/BUCKET, http://HOST:PORT/BUCKET/PREFIX or s3://BUCKET.'}
                  secret: {type: string, description: "A Secret in Remora's namespace, with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY."}
                  recoveryKey: {type: string, description: The public key that remora key new prints. Needed unless sealing is off.}
              ship: {type: string, description: 'How often the log goes to the bucket, from 1s to 1h. Default never.'}
              shipKeep: {type: string, description: 'How far back any moment can be restored, from 1m to 720h. Default 24h.'}
              snapshots:
                type: object
                properties:
                  keep: {type: integer, minimum: 1, description: How many snapshots of a volume stay. Default all.}
              trace:
                type: object
                properties:
                  default: {type: string, description: 'auto, every, slow, slow:TIME, off or ratio:R. Default every.'}
                  allowed:
                    description: What a pod may choose. Without it, all.
                    type: array
                    items: {type: string, enum: [auto, every, slow, "off", ratio]}
                  directoryNames: {type: boolean, description: Metrics name directories by their paths.}
