# This schema mirrors api/v1alpha1/volumeclass.go. Package webhook/spec checks the rules that a
# schema cannot express.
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
        description: A VolumeClass is a named set of volume settings, defined by an administrator. A pod selects a class with the annotation VOLUME.remora.dev/class.
        required: [spec]
        properties:
          spec:
            type: object
            properties:
              replicas: {type: integer, minimum: 1, maximum: 7, description: Number of synchronous replicas. Defaults to 1.}
              witness: {type: boolean, description: 'Adds a witness on a third node to a volume with two replicas. The witness votes and stores the Raft log, but no file content.'}
              durability: {type: string, enum: [fsync, write], description: 'When a write becomes durable on a quorum of disks: when fsync returns (fsync), or when the write returns (write). Defaults to fsync.'}
              sealing: {type: string, enum: ["on", "off"], description: Whether blocks are encrypted and authenticated. Defaults to on.}
              minSize: {x-kubernetes-int-or-string: true, description: Minimum volume size that a pod may request.}
              maxSize: {x-kubernetes-int-or-string: true, description: Maximum volume size that a pod may request.}
              defaultSize: {x-kubernetes-int-or-string: true, description: 'Volume size for pods that do not specify one. If unset, pods must specify a size.'}
              engine: {type: string, enum: [replicated, local], description: 'How volumes are served: by the sidecar (replicated), or from a directory on the node (local). Defaults to replicated.'}
              reclaim: {type: string, enum: [Retain, Delete], description: Whether a volume is retained or deleted after its workload is deleted. Defaults to Retain.}
              keepFor: {type: string, pattern: '^([0-9]{1,5}[hms])+$', description: 'How long the reclaim policy Delete waits before it deletes a volume, and how long a deletion can be undone. Defaults to 24h.'}
              failover: {type: string, enum: [auto, never], description: Whether pods on a lost node are moved to another node. Defaults to auto.}
              nodeSelector: {type: object, additionalProperties: {type: string}, description: Selects the nodes for all replicas except the one on the pod's node.}
              sidecar:
                type: object
                properties:
                  resources:
                    type: object
                    description: Resource requests and limits of the sidecar container. Defaults to requests of 50m CPU and 64Mi memory.
                    properties:
                      requests: &quantities
                        type: object
                        properties:
                          cpu: {x-kubernetes-int-or-string: true}
                          memory: {x-kubernetes-int-or-string: true}
                      limits: *quantities
              evictAbove: {x-kubernetes-int-or-string: true, description: Amount of content that each replica keeps on its disk before it evicts content to the bucket. Defaults to no limit.}
              evictAfter: {type: string, description: 'How long content stays on the disks after it was last read or written, 1m or more. Defaults to no limit.'}
              bucket:
                type: object
                description: The S3 bucket that stores snapshots.
                required: [url]
                x-kubernetes-validations:
                - {rule: has(self.secret) || has(self.identity), message: 'set secret, or identity for a cloud identity'}
                properties:
                  url: {type: string, description: 'URL of the bucket: https://HOST/BUCKET, http://HOST:PORT/BUCKET/PREFIX, s3://BUCKET or gs://BUCKET.'}
                  secret: {type: string, description: "Name of a Secret in Remora's namespace that has the keys AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY."}
                  identity: {type: string, enum: [aws, gcp], description: 'Cloud identity of the keepers to use instead of keys. Makes secret optional.'}
                  recoveryKey: {type: string, description: 'Public recovery key, as printed by "remora key new". Required unless sealing is off.'}
              ship: {type: string, description: 'Interval at which the log is uploaded to the bucket, from 1s to 1h. If unset, the log is not uploaded.'}
              shipKeep: {type: string, description: 'How far back a point-in-time restore can reach, from 1m to 720h. Defaults to 24h.'}
              snapshots:
                type: object
                properties:
                  keep: {type: integer, minimum: 1, description: Number of most recent snapshots to retain for each volume. Defaults to all.}
              trace:
                type: object
                properties:
                  default: {type: string, description: 'Tracing mode for pods that do not specify one: auto, every, slow, slow:TIME, off or ratio:R. Defaults to every.'}
                  allowed:
                    description: Tracing modes that a pod may choose. Defaults to all modes.
                    type: array
                    items: {type: string, enum: [auto, every, slow, "off", ratio]}
                  directoryNames: {type: boolean, description: Whether metrics label directories by path instead of by inode number.}
