---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    controller-gen.kubebuilder.io/version: v0.23.0
  name: volumeclasses.remora.dev
spec:
  group: remora.dev
  names:
    categories:
    - remora
    kind: VolumeClass
    listKind: VolumeClassList
    plural: volumeclasses
    singular: volumeclass
  scope: Cluster
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.engine
      name: Engine
      type: string
    - jsonPath: .spec.replicas
      name: Replicas
      type: integer
    - jsonPath: .spec.defaultSize
      name: Default size
      type: string
    - jsonPath: .spec.maxSize
      name: Max size
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: |-
          VolumeClass is a named set of volume settings, defined by an administrator. A pod selects a class
          with the annotation VOLUME.remora.dev/class.
        properties:
          apiVersion:
            description: |-
              APIVersion defines the versioned schema of this representation of an object.
              Servers should convert recognized schemas to the latest internal value, and
              may reject unrecognized values.
              More info: https://git.k8s.io/community/contributors/devel/sig-architecture/api-conventions.md#resources
            type: string
          kind:
            description: |-
              Kind is a string value representing the REST resource this object represents.
              Servers may infer this from the endpoint the client submits requests to.
              Cannot be updated.
              In CamelCase.
              More info: https://git.k8s.io/community/contributors/devel/sig-architecture/api-conventions.md#types-kinds
            type: string
          metadata:
            type: object
          spec:
            description: Spec holds the settings of a class.
            properties:
              blockNamespaces:
                description: |-
                  BlockNamespaces lists the namespaces that may create block-backed volumes and raw devices of
                  this class, whose content the node's kernel parses. An entry that ends in * matches a prefix.
                  Unset means none. Privileged mode ignores the list.
                items:
                  pattern: ^([a-z0-9][a-z0-9-]{0,62}\*?|\*)$
                  type: string
                type: array
              bucket:
                description: Bucket is where snapshots are stored. Pods created before
                  it was set must be restarted.
                properties:
                  identity:
                    description: Identity makes the keepers use their cloud identity
                      instead of keys. Secret is then optional.
                    enum:
                    - aws
                    - gcp
                    - azure
                    type: string
                  local:
                    description: |-
                      Local selects the bucket that the Helm value localBucket installs. It replaces URL and Secret, and
                      makes RecoveryKey optional.
                    type: boolean
                  recoveryKey:
                    description: |-
                      RecoveryKey is a public key, as printed by "remora key new". Volume keys are encrypted with
                      it and stored in the bucket. It is required unless sealing is off or the bucket is local.
                    type: string
                  retiredKey:
                    description: |-
                      RetiredKey is an earlier RecoveryKey. In the namespaces that have a Volume of the class, the
                      volume keys that were encrypted with it are deleted from the bucket once they are also
                      encrypted with RecoveryKey.
                    type: string
                  secret:
                    description: |-
                      Secret names the Secret in Remora's namespace that has the keys AWS_ACCESS_KEY_ID and
                      AWS_SECRET_ACCESS_KEY, or AZURE_STORAGE_KEY.
                    type: string
                  url:
                    description: |-
                      URL of the bucket: https://HOST/BUCKET, http://HOST:PORT/BUCKET/PREFIX, s3://BUCKET,
                      gs://BUCKET or azure://ACCOUNT/CONTAINER. Dev mode uses its own bucket instead.
                    type: string
                type: object
                x-kubernetes-validations:
                - message: set secret, or identity for a cloud identity
                  rule: has(self.local) && self.local || has(self.secret) || has(self.identity)
                - message: set url, or local for the bucket in the cluster
                  rule: has(self.local) && self.local || has(self.url)
              bucketScrub:
                description: |-
                  BucketScrub is the budget for verifying each volume's packs in the bucket. A change applies to
                  running pods.
                properties:
                  every:
                    description: |-
                      Every is the time from the start of one pass over all packs to the start of the next, such as
                      "168h", or "never". Empty means 720h.
                    pattern: ^(never|([0-9]{1,5}[hms])+)$
                    type: string
                  rate:
                    description: Rate limits the bytes per second that are downloaded
                      for each volume, such as "32Mi". Empty means 8Mi.
                    pattern: ^[1-9][0-9]{0,5}[MG]i$
                    type: string
                type: object
              defaultSize:
                description: |-
                  DefaultSize applies to an annotated volume without a size. Empty means that pods must specify
                  one.
                x-kubernetes-int-or-string: true
              directIO:
                description: |-
                  DirectIO determines whether one thread can have several O_DIRECT requests in flight. Empty
                  means "concurrent", unless the volume reads from a bucket. Block-backed volumes and raw
                  devices always behave as with "concurrent", and the files of ReadOnlyMany claims and of
                  volumes with sharing "cluster" as with "serial".
                enum:
                - serial
                - concurrent
                type: string
              diskTags:
                description: |-
                  DiskTags restricts replicas to the disks that have all of these tags. A witness that
                  WitnessNodeSelector places needs no such disk.
                items:
                  pattern: ^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$
                  type: string
                type: array
              durability:
                description: Durability determines when a write becomes durable on
                  a quorum. Empty means "fsync".
                enum:
                - fsync
                - write
                type: string
              engine:
                description: Engine selects the implementation that serves the volumes.
                  Empty means "replicated".
                enum:
                - replicated
                - local
                type: string
              evictAbove:
                description: |-
                  EvictAbove is how much content each replica keeps on its disk. Colder content is evicted to
                  the bucket. Empty means no limit.
                x-kubernetes-int-or-string: true
              evictAfter:
                description: |-
                  EvictAfter is how long content stays on a replica's disk after it was last read or written,
                  such as "72h". Empty means no limit.
                type: string
              failover:
                description: Failover determines whether pods on a lost node are moved.
                  Empty means "auto".
                enum:
                - auto
                - never
                type: string
              keepFor:
                description: |-
                  KeepFor is how long the deletion of a volume can be undone, and how long reclaim Delete waits
                  before it deletes an annotated volume. Empty means 24h.
                pattern: ^([0-9]{1,5}[hms])+$
                type: string
              limits:
                description: |-
                  Limits are the I/O limits of each volume that does not set its own. A change applies to
                  running pods, except in privileged mode.
                properties:
                  bandwidth:
                    description: Bandwidth is the bytes read and written per second,
                      as a whole number of Mi or Gi.
                    pattern: ^[1-9][0-9]{0,5}[MG]i$
                    type: string
                  iops:
                    description: IOPS is the number of reads and changes per second.
                    format: int64
                    maximum: 100000000
                    minimum: 100
                    type: integer
                type: object
              locality:
                description: |-
                  Locality determines whether a pod needs a replica on its own node. Empty means "required".
                  With "preferred", a pod without a user namespace gets a remote mount on a node that the
                  selectors exclude, that has no suitable disk, or that lacks the only replica. It also
                  continues on one if its disk fails.
                enum:
                - required
                - preferred
                type: string
              maxSize:
                description: MaxSize is the largest size that a volume may request.
                  Empty means 1Ei.
                x-kubernetes-int-or-string: true
              minSize:
                description: MinSize is the smallest size that a volume may request.
                  Empty means 1Mi.
                x-kubernetes-int-or-string: true
              namespaces:
                description: |-
                  Namespaces lists the namespaces that may create volumes of this class. An entry that ends in *
                  matches a prefix. Unset means all namespaces.
                items:
                  pattern: ^([a-z0-9][a-z0-9-]{0,62}\*?|\*)$
                  type: string
                minItems: 1
                type: array
              nodeSelector:
                additionalProperties:
                  type: string
                description: |-
                  NodeSelector selects the nodes for replicas. With locality "required", the pod's node gets a
                  replica even if it is not selected.
                type: object
              peerReads:
                description: PeerReads determines when reads go to other replicas.
                  Empty means "inZone".
                enum:
                - whenSlow
                - inZone
                - whenBusy
                type: string
              reclaim:
                description: |-
                  Reclaim determines what happens to an annotated volume after its workload is deleted. Empty
                  means Retain.
                enum:
                - Retain
                - Delete
                type: string
              remoteWrites:
                description: |-
                  RemoteWrites determines when a write returns on a remote mount of a class with locality
                  "preferred". Empty means "durable".
                enum:
                - durable
                - pipelined
                type: string
              replicas:
                description: |-
                  Replicas is the number of synchronous replicas. Unset means 3, or 2 with a witness, or 1 with
                  engine local and in privileged mode.
                maximum: 5
                minimum: 1
                type: integer
              restore:
                description: |-
                  Restore determines whether a pod waits for the content of a volume that is restored from the
                  bucket. Empty means "lazy". A restore with accept-data-loss is always full, and the promotion
                  of a standby is always lazy.
                enum:
                - lazy
                - full
                type: string
              sealing:
                description: |-
                  Sealing determines whether blocks are encrypted and authenticated. With "off", blocks only
                  have a CRC32C checksum. Empty means "on", except with engine local, which has neither.
                enum:
                - "on"
                - "off"
                type: string
              ship:
                description: |-
                  Ship is the interval at which the log is uploaded to the bucket, such as "5s". Empty means
                  never.
                type: string
              shipKeep:
                description: ShipKeep is how far back a point-in-time restore can
                  reach. Empty means 24h.
                type: string
              sidecar:
                description: Sidecar configures the container that serves the volumes.
                properties:
                  resources:
                    description: Resources of the sidecar container. The default is
                      requests of 50m CPU and 64Mi memory.
                    properties:
                      limits:
                        description: Quantities are amounts of CPU and memory.
                        properties:
                          cpu:
                            anyOf:
                            - type: integer
                            - type: string
                            description: CPU is a number of CPUs, such as 500m.
                            x-kubernetes-int-or-string: true
                          memory:
                            anyOf:
                            - type: integer
                            - type: string
                            description: Memory is a number of bytes, such as 256Mi.
                            x-kubernetes-int-or-string: true
                        type: object
                      requests:
                        description: Quantities are amounts of CPU and memory.
                        properties:
                          cpu:
                            anyOf:
                            - type: integer
                            - type: string
                            description: CPU is a number of CPUs, such as 500m.
                            x-kubernetes-int-or-string: true
                          memory:
                            anyOf:
                            - type: integer
                            - type: string
                            description: Memory is a number of bytes, such as 256Mi.
                            x-kubernetes-int-or-string: true
                        type: object
                    type: object
                type: object
              snapshots:
                description: Snapshots configures the schedule and the retention of
                  snapshots.
                properties:
                  keep:
                    description: |-
                      Keep is how many of a volume's newest snapshots are retained. It neither counts nor deletes
                      those of schedules, VolumeSnapshots and clones. Unset means all.
                    minimum: 1
                    type: integer
                  retention:
                    description: |-
                      Retention selects the scheduled snapshots that are retained for each volume. If it is unset,
                      snapshots.keep applies as retention.last. A schedule needs one of the two.
                    minProperties: 1
                    properties:
                      daily:
                        description: |-
                          Daily is the number of days whose newest snapshot is retained. Only days with a snapshot
                          count.
                        maximum: 1000
                        minimum: 1
                        type: integer
                      hourly:
                        description: |-
                          Hourly is the number of hours whose newest snapshot is retained. Only hours with a snapshot
                          count.
                        maximum: 1000
                        minimum: 1
                        type: integer
                      last:
                        description: Last is the number of newest snapshots that are
                          retained. Unset means 1.
                        maximum: 1000
                        minimum: 1
                        type: integer
                      monthly:
                        description: |-
                          Monthly is the number of months whose newest snapshot is retained. Only months with a
                          snapshot count.
                        maximum: 1000
                        minimum: 1
                        type: integer
                      weekly:
                        description: |-
                          Weekly is the number of ISO weeks whose newest snapshot is retained. Only weeks with a
                          snapshot count.
                        maximum: 1000
                        minimum: 1
                        type: integer
                    type: object
                  schedule:
                    description: |-
                      Schedule snapshots the volumes of the class in all namespaces, except those that are
                      read-only, have no data yet or are not active at this site. It uses CronJob syntax: "0 3 * *
                      *", "@hourly", "@every 10m". Empty means never.
                    type: string
                  timeZone:
                    description: |-
                      TimeZone applies to the schedule and to the periods in retention, such as "Europe/Berlin".
                      Default: UTC.
                    type: string
                type: object
              standby:
                description: Standby lets other clusters follow the volumes. It needs
                  Ship, and may be empty.
                properties:
                  lease:
                    description: |-
                      Lease, such as "60s", pauses writes when the bucket has been unavailable for that long, so that two
                      sites never acknowledge writes at the same time. Empty means no lease.
                    type: string
                  warm:
                    description: Warm keeps a copy on one node of the standby site,
                      so that a promotion downloads almost nothing.
                    type: boolean
                type: object
              trace:
                description: Trace sets the default and the allowed values of <volume>.remora.dev/trace.
                properties:
                  allowed:
                    description: |-
                      Allowed lists what a pod may choose besides the default: "auto", "every", "slow" (any time),
                      "off", "ratio" (any ratio). Unset means all of them; an empty list means the default only.
                    items:
                      enum:
                      - auto
                      - every
                      - slow
                      - "off"
                      - ratio
                      type: string
                    type: array
                  default:
                    description: |-
                      Default applies if a pod specifies no mode: "auto", "every", "slow", "slow:TIME", "off" or
                      "ratio:R" with 0 < R <= 1. Empty means "every".
                    type: string
                  directoryNames:
                    description: DirectoryNames lets metrics name directories by their
                      paths instead of their inode numbers.
                    type: boolean
                type: object
              witness:
                description: |-
                  Witness adds a voter on a third node to a volume with two replicas. It stores the log but no
                  content, so it needs less disk space than a third replica. Unset means false.
                type: boolean
              witnessNodeSelector:
                additionalProperties:
                  type: string
                description: |-
                  WitnessNodeSelector selects the nodes for witnesses, instead of NodeSelector. Other replicas
                  of the class are placed on these nodes only for a pod that runs there.
                type: object
            type: object
          status:
            description: VolumeClassStatus is the observed state of a class, written
              by the controller.
            properties:
              bucket:
                description: Bucket is the bucket that holds the class's snapshots.
                properties:
                  former:
                    description: Former lists the URLs of earlier buckets whose content
                      was copied to this one.
                    items:
                      type: string
                    type: array
                  identity:
                    description: Identity is the last spec.bucket.identity with which
                      this URL has passed its check.
                    type: string
                  move:
                    description: Move is the progress of the copy to the bucket in
                      spec.bucket.
                    properties:
                      copiedBytes:
                        description: CopiedBytes is how much of TotalBytes is in the
                          new bucket, and verified.
                        format: int64
                        type: integer
                      problem:
                        description: Problem is why the last attempt has failed. The
                          controller retries.
                        type: string
                      to:
                        description: To is the URL of the new bucket.
                        type: string
                      totalBytes:
                        description: TotalBytes is the size of the objects to copy.
                        format: int64
                        type: integer
                    type: object
                  paused:
                    description: Paused makes keepers delay writes to the bucket,
                      during the last step of a move.
                    type: boolean
                  secret:
                    description: Secret is the last spec.bucket.secret with which
                      this URL has passed its check.
                    type: string
                  url:
                    description: URL of the bucket. It is empty until a bucket has
                      passed its check.
                    type: string
                type: object
              conditions:
                description: |-
                  Conditions has Ready, which is true if the class is valid, and spec.bucket, if set, is usable
                  and in use. A class with a bucket also has BucketUsable and BucketProtected.
                items:
                  description: Condition contains details for one aspect of the current
                    state of this API Resource.
                  properties:
                    lastTransitionTime:
                      description: |-
                        lastTransitionTime is the last time the condition transitioned from one status to another.
                        This should be when the underlying condition changed.  If that is not known, then using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: |-
                        message is a human readable message indicating details about the transition.
                        This may be an empty string.
                      maxLength: 32768
                      type: string
                    observedGeneration:
                      description: |-
                        observedGeneration represents the .metadata.generation that the condition was set based upon.
                        For instance, if .metadata.generation is currently 12, but the .status.conditions[x].observedGeneration is 9, the condition is out of date
                        with respect to the current state of the instance.
                      format: int64
                      minimum: 0
                      type: integer
                    reason:
                      description: |-
                        reason contains a programmatic identifier indicating the reason for the condition's last transition.
                        Producers of specific condition types may define expected values and meanings for this field,
                        and whether the values are considered a guaranteed API.
                        The value should be a CamelCase string.
                        This field may not be empty.
                      maxLength: 1024
                      minLength: 1
                      pattern: ^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$
                      type: string
                    status:
                      description: status of the condition, one of True, False, Unknown.
                      enum:
                      - "True"
                      - "False"
                      - Unknown
                      type: string
                    type:
                      description: type of condition in CamelCase or in foo.example.com/CamelCase.
                      maxLength: 316
                      pattern: ^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])$
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              observedGeneration:
                description: ObservedGeneration is the metadata.generation that the
                  status describes.
                format: int64
                type: integer
            type: object
        required:
        - spec
        type: object
    served: true
    storage: true
    subresources:
      status: {}
