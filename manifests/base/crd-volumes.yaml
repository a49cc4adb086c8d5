---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    controller-gen.kubebuilder.io/version: v0.23.0
  name: volumes.remora.dev
spec:
  group: remora.dev
  names:
    categories:
    - remora
    kind: Volume
    listKind: VolumeList
    plural: volumes
    singular: volume
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.class
      name: Class
      type: string
    - jsonPath: .status.summary.size
      name: Size
      type: string
    - jsonPath: .status.summary.state
      name: State
      type: string
    - jsonPath: .status.summary.node
      name: Node
      type: string
    - jsonPath: .status.summary.pod
      name: Owner
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - jsonPath: .status.copies
      name: Copies
      type: string
    - jsonPath: .status.used
      name: Used
      type: string
    - jsonPath: .status.usedInodes
      name: Inodes
      type: string
    - jsonPath: .spec.claim
      name: Claim
      type: string
    - jsonPath: .status.summary.nodes
      name: Nodes
      priority: 1
      type: string
    - jsonPath: .status.phase
      name: Phase
      priority: 1
      type: string
    - jsonPath: .status.operation.kind
      name: Operation
      priority: 1
      type: string
    - jsonPath: .status.backup.recoveryPoint
      name: Recovery point
      priority: 1
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: |-
          Volume records where the replicas of a pod's volume are, and which pod owns it. Users edit only
          the spec. There is no status subresource, so that every change is one atomic update.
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
            description: VolumeObjectSpec is the desired state of a volume.
            properties:
              claim:
                description: |-
                  Claim is the PersistentVolumeClaim that the volume belongs to or last belonged to. Pods can
                  then use the volume only through that claim, and the PersistentVolume's reclaim policy applies
                  instead of Reclaim.
                maxLength: 253
                type: string
              class:
                description: Class is the name of the volume's VolumeClass.
                type: string
              from:
                description: |-
                  From is the snapshot or point in time from which a claim's volume is restored at its first
                  mount.
                maxLength: 1024
                type: string
              fs:
                description: |-
                  FS is the file system with which a volume that was provisioned for a claim is formatted in
                  block mode, or "none" for a raw device. It is empty in filesystem mode, and for a volume that
                  was created from annotations.
                enum:
                - ext4
                - xfs
                - none
                type: string
              keepFor:
                description: |-
                  KeepFor is how long the deletion of the volume can be undone, and how long reclaim Delete
                  waits before it deletes an annotated volume. Default: the value of the class, or 24h.
                maxLength: 24
                type: string
                x-kubernetes-validations:
                - message: 'keepFor: allowed are hours, minutes and seconds: write
                    for example 168h for a week'
                  rule: self.matches('^([0-9]{1,5}[hms])+$')
              limits:
                description: |-
                  Limits overrides the I/O limits of the class; an unset field keeps the value of the class. It
                  can be changed while the volume is in use. For a claim with a VolumeAttributesClass, the
                  controller sets it.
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
              readOnly:
                description: |-
                  ReadOnly marks the volume of a ReadOnlyMany claim. It has no replicas and no owner, and each
                  pod reads the snapshot in From.
                type: boolean
              rebuildRate:
                description: |-
                  RebuildRate limits the bytes per second at which each new replica fetches content. It can be
                  changed during a rebuild. Default: 200Mi.
                maxLength: 8
                type: string
                x-kubernetes-validations:
                - message: 'rebuildRate: allowed is a whole number of Mi or Gi per
                    second, at least 1Mi, because a rebuild must finish: write for
                    example 200Mi'
                  rule: self.matches('^[1-9][0-9]{0,5}[MG]i$')
              reclaim:
                description: |-
                  Reclaim determines what happens to an annotated volume after its workload is deleted.
                  Default: the value of the class, or Retain.
                enum:
                - Retain
                - Delete
                type: string
              replicas:
                description: |-
                  Replicas is the desired number of replicas. It can be changed while the volume is in use. If
                  it is omitted, the volume keeps its current number.
                type: integer
              sharing:
                description: Sharing is "cluster" for the volume of a ReadWriteMany
                  claim that pods on any node can mount.
                enum:
                - cluster
                type: string
              size:
                description: Size is the capacity in bytes.
                format: int64
                minimum: 1
                type: integer
                x-kubernetes-validations:
                - message: 'a volume cannot shrink: create a smaller volume, and copy
                    the files'
                  rule: self >= oldSelf
              witness:
                description: |-
                  Witness adds a voter that stores no content to a volume with two replicas. It can change together
                  with Replicas, from or to one replica.
                type: boolean
            required:
            - class
            - size
            type: object
            x-kubernetes-preserve-unknown-fields: true
            x-kubernetes-validations:
            - message: 'replicas: allowed are 1, 3 and 5, because an even number tolerates
                no more failures than the odd number below it; 2 requires witness:
                true'
              rule: 'has(self.witness) && self.witness ? has(self.replicas) && self.replicas
                == 2 : !has(self.replicas) || self.replicas in [1, 3, 5]'
            - message: 'a witness can only be added to a volume with one replica,
                and only be removed together with the second replica: set replicas
                to 1 first'
              rule: '(has(self.witness) && self.witness) == (has(oldSelf.witness)
                && oldSelf.witness) || (has(self.witness) && self.witness ? !has(oldSelf.replicas)
                || oldSelf.replicas == 1 : has(self.replicas) && self.replicas ==
                1)'
            - message: the Volume belongs to a PersistentVolumeClaim, and spec.claim
                cannot be removed; if a Remora component sent this update, upgrade
                it
              rule: '!has(oldSelf.claim) || has(self.claim)'
            - message: 'readOnly cannot change: clone the claim with another access
                mode'
              rule: (has(self.readOnly) && self.readOnly) == (has(oldSelf.readOnly)
                && oldSelf.readOnly)
            - message: 'sharing cannot change: clone the claim with another StorageClass;
                if a Remora component sent this update, upgrade it'
              rule: has(self.sharing) == has(oldSelf.sharing)
            - message: 'sharing: cluster requires mode filesystem or a raw device'
              rule: '!has(self.sharing) || !has(self.fs) || self.fs == ''none'''
          status:
            description: 'VolumeObjectStatus is the shared state of a volume: its
              members, epoch and owner.'
            properties:
              acceptedLosses:
                description: |-
                  AcceptedLosses counts how often an administrator accepted data loss and the volume continued
                  from one replica. ConfIndex restarts each time.
                type: integer
              assignedDisk:
                description: |-
                  AssignedDisk is the disk directory that was assigned to the newest pod. It is empty if that
                  pod has a remote mount.
                type: string
              assignedNode:
                description: |-
                  AssignedNode is the node of the newest pod with a local mount. It is cleared while a keeper
                  serves remote mounts. While the volume has no replica, it can instead be the node whose
                  keeper creates the first one or maintains a standby.
                type: string
              avoid:
                description: |-
                  Avoid lists the nodes that the volume's next pod is kept away from, such as a node that is
                  not responding or whose replica is failing.
                items:
                  type: string
                type: array
              backup:
                description: Backup has the volume's newest recovery point, and the
                  schedule that covers the volume.
                properties:
                  deadline:
                    description: Deadline is the time after which the volume is overdue,
                      unless it gets a newer recovery point.
                    format: date-time
                    type: string
                  lastScheduleTime:
                    description: |-
                      LastScheduleTime is the scheduled time of the newest Snapshot that the class's schedule has
                      requested. Before the first one, it is the time from which that schedule has covered the volume.
                    format: date-time
                    type: string
                  message:
                    description: Message explains why the schedules do not give the
                      volume a newer recovery point.
                    type: string
                  recoveryPoint:
                    description: RecoveryPoint is the point in time of the volume's
                      newest stored snapshot.
                    format: date-time
                    type: string
                  schedule:
                    description: |-
                      Schedule is the KIND/NAME of the VolumeClass or SnapshotSchedule that is due first. It is empty if
                      no schedule covers the volume.
                    type: string
                  scheduledSince:
                    description: ScheduledSince is the time from which any schedule
                      has covered the volume.
                    format: date-time
                    type: string
                  snapshot:
                    description: Snapshot is the name of the Snapshot that has the
                      recovery point.
                    type: string
                type: object
              bucketScrub:
                description: BucketScrub is bucketScrub of the class with its defaults,
                  if the class has a bucket.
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
              clients:
                description: Clients lists the pods with remote mounts. It may include
                  pods that have just ended.
                items:
                  description: Client is a pod that has a remote mount of a volume.
                  properties:
                    continued:
                      description: Continued is set for a mount that used a replica
                        on its own node until that disk failed.
                      type: boolean
                    lost:
                      description: Lost is set while the pod's node is lost. The owner
                        then releases the pod's locks.
                      type: boolean
                    node:
                      description: Node is the node of the pod.
                      type: string
                    pod:
                      description: Pod is the name of the pod.
                      type: string
                    uid:
                      description: UID is the UID of the pod.
                      type: string
                  required:
                  - node
                  - pod
                  - uid
                  type: object
                maxItems: 128
                type: array
              cold:
                description: Cold names the bucket that holds the volume's cold data.
                properties:
                  bucket:
                    description: Bucket is the URL of the bucket. It is empty if the
                      volume does not depend on a bucket.
                    type: string
                  class:
                    description: Class is the VolumeClass that provides the bucket's
                      credentials and the eviction limits.
                    type: string
                  unpin:
                    description: |-
                      Unpin lists removed replicas, and former replica groups of this site, whose pins the
                      controller has yet to drop from the bucket. The volume's own ID stands for all pins on the
                      snapshot that it was restored from.
                    items:
                      type: string
                    type: array
                type: object
              conditions:
                description: Conditions are Ready, Copies, Room, FreeSpace, OwnerHeard,
                  Placement and Orphaned.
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
              confIndex:
                description: ConfIndex is the log index of the newest membership change
                  that Members reflects.
                format: int64
                type: integer
              copies:
                description: |-
                  Copies is the number of in-sync replicas and the desired number, such as "3/3". It does not
                  count a witness.
                type: string
              diskTags:
                description: DiskTags is diskTags of the class, by which nodes choose
                  the disk for a new replica.
                items:
                  type: string
                type: array
              epoch:
                description: Epoch is the highest epoch that has been granted to an
                  owner.
                format: int64
                type: integer
              evictAbove:
                description: EvictAbove is how many bytes of content each replica
                  keeps on its disk. 0 means no limit.
                format: int64
                type: integer
              evictAfterSeconds:
                description: EvictAfterSeconds is evictAfter of the class, once it
                  applies to the volume.
                format: int64
                type: integer
              format:
                description: |-
                  Format is the newest format version that all members have reported they can read. It never
                  decreases, and no member writes a newer one.
                type: integer
              fsType:
                description: 'FSType is the file system of a formatted block volume:
                  ext4, xfs, or none for a raw device.'
                type: string
              garbage:
                description: Garbage lists replicas that are no longer members but
                  are still on a disk.
                items:
                  description: Garbage is a replica that was removed from its replica
                    group and awaits deletion.
                  properties:
                    disk:
                      description: Disk is the disk directory on that node.
                      type: string
                    due:
                      description: Due is set by the controller when the node may
                        delete the replica.
                      type: boolean
                    node:
                      description: Node is the node that stores the replica.
                      type: string
                    replica:
                      description: Replica is the replica ID.
                      type: string
                    since:
                      description: Since is when the replica left the group.
                      format: date-time
                      type: string
                  required:
                  - disk
                  - node
                  - replica
                  - since
                  type: object
                type: array
              generation:
                description: |-
                  Generation counts the changes of the members, the owner and the operations. Requests such as
                  accept-loss name it. It is unrelated to metadata.generation.
                format: int64
                type: integer
              grants:
                description: Grants lists the nodes that may change the Volume, and
                  what else they get for it.
                properties:
                  classes:
                    description: Classes lists the VolumeClasses whose bucket credentials
                      the nodes of the replicas get.
                    items:
                      type: string
                    type: array
                    x-kubernetes-list-type: atomic
                  from:
                    description: From is the source of an unfinished restore, whose
                      key the restoring node gets.
                    type: string
                  generation:
                    description: Generation is status.generation at the time of the
                      signature.
                    format: int64
                    type: integer
                  nodes:
                    description: |-
                      Nodes lists the nodes that may change the Volume: those of its members and its garbage, and
                      those of the pods that use it or are about to.
                    items:
                      type: string
                    type: array
                    x-kubernetes-list-type: atomic
                  signature:
                    description: Signature lets a node prove its grant if the Volume
                      is lost, or rolled back by a restore of etcd.
                    type: string
                type: object
              group:
                description: Group is the ID of the Raft group. For a volume with
                  standbys, it is also this site's token.
                type: string
              grouped:
                description: Grouped is set if the volume uses the multi-replica protocol
                  even with one replica.
                type: boolean
              guests:
                description: |-
                  Guests lists the other pods on the owner's node that share the owner's mount of a claim. It
                  may include pods that have ended.
                items:
                  description: Guest is a pod that uses a volume which another pod's
                    sidecar serves.
                  properties:
                    pod:
                      description: Pod is the name of the pod.
                      type: string
                    uid:
                      description: UID is the UID of the pod.
                      type: string
                  required:
                  - pod
                  - uid
                  type: object
                type: array
              handedOverTo:
                description: |-
                  HandedOverTo is the namespace that has imported the volume. Its PersistentVolume then no longer
                  keeps this Volume.
                type: string
              id:
                description: |-
                  ID identifies the volume to its replicas and its encryption key. It is preserved when the
                  volume is undeleted, or when a node recreates a lost object.
                maxLength: 64
                type: string
                x-kubernetes-validations:
                - message: the volume ID is immutable
                  rule: self == oldSelf
              importedFrom:
                description: |-
                  ImportedFrom is the volumeHandle of the claim's PersistentVolume, if that names a Volume of another
                  namespace whose data was copied into this one.
                type: string
              incarnation:
                description: Incarnation is the highest incarnation that has been
                  granted to an owner's process.
                format: int64
                type: integer
              independent:
                description: |-
                  Independent is set once every replica of a lazily restored volume has reported that it no longer
                  reads the snapshot that the volume was restored from. That snapshot is kept until then.
                type: boolean
              keyID:
                description: |-
                  KeyID identifies the encryption key. It is empty if encryption is off, or no key has been
                  chosen yet.
                type: string
              limits:
                description: Limits are the I/O limits in effect, from the spec, the
                  class and the installation.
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
                description: Locality is locality of the class, if that is "preferred".
                type: string
              members:
                description: Members lists the replicas that exist. The Raft leader
                  records membership changes here.
                items:
                  description: Member is one replica of a volume.
                  properties:
                    address:
                      description: Address is the HOST:PORT of the serving process.
                      type: string
                    disk:
                      description: Disk is the disk directory on that node.
                      type: string
                    filled:
                      description: |-
                        Filled is set once a learner has been fully rebuilt and verified. The first members of a
                        replica group have it from the start.
                      type: boolean
                    lost:
                      description: Lost is set if the replica's disk is permanently
                        lost.
                      type: boolean
                    node:
                      description: Node is the node that stores the replica.
                      type: string
                    pod:
                      description: Pod is the pod or keeper that serves the replica.
                      type: string
                    replica:
                      description: Replica is the replica ID, 16 hexadecimal digits.
                      type: string
                    role:
                      description: Role is voter, learner (being rebuilt) or leaving
                        (being replaced).
                      type: string
                    witness:
                      description: Witness is set if the member votes, but stores
                        no content.
                      type: boolean
                  required:
                  - disk
                  - node
                  - replica
                  - role
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - replica
                x-kubernetes-list-type: map
              move:
                description: Move is the move of a healthy replica that is in progress,
                  if any.
                properties:
                  disk:
                    description: Disk is the path of the disk for the new replica.
                      If it is empty, the node chooses one.
                    type: string
                  from:
                    description: From is the node that the replica leaves.
                    type: string
                  to:
                    description: To is the node on which the new replica is built.
                    type: string
                type: object
              namespaceUID:
                description: NamespaceUID distinguishes the volume's namespace from
                  a later namespace with the same name.
                type: string
              nodes:
                description: |-
                  Nodes lists the desired nodes of the replicas and the witness. It is empty while the volume
                  does not use the multi-replica protocol.
                items:
                  type: string
                type: array
              observedGeneration:
                description: |-
                  ObservedGeneration is the metadata.generation that the controller has acted on. A change of the
                  status advances both.
                format: int64
                type: integer
              operation:
                description: |-
                  Operation is the long-running operation in progress. If there are several, it is the one that
                  limits the volume most.
                properties:
                  cancel:
                    description: Cancel is the command that cancels the operation.
                    type: string
                  cancelable:
                    description: Cancelable is true while the operation can be canceled.
                    type: boolean
                  kind:
                    description: Kind is Clone, Import, Restore, Revert, Move, Follow,
                      Promote or Demote.
                    type: string
                  phase:
                    description: Phase names the current step.
                    type: string
                  progress:
                    description: Progress is the number of the current step and the
                      number of steps, such as "2/4".
                    type: string
                  target:
                    description: |-
                      Target is the dataSource, snapshot, time or followed volume that the operation is about. For
                      a move, it names both nodes.
                    type: string
                  waitingFor:
                    description: WaitingFor is what must happen before the next step,
                      or the error that is being retried.
                    type: string
                type: object
              ownerNode:
                description: OwnerNode is the node of the sidecar or keeper that owns
                  the volume, or last owned it.
                type: string
              ownerPod:
                description: |-
                  OwnerPod is the pod that was last granted the volume. It may have ended. A volume with
                  sharing "cluster" has none.
                type: string
              ownerSettings:
                description: |-
                  OwnerSettings holds the settings of the class with which a keeper serves remote mounts, as they
                  were when the newest pod started.
                maxLength: 8192
                type: string
              ownerUID:
                description: |-
                  OwnerUID is the UID of that pod, or a value that matches no pod after the volume was taken
                  from it.
                type: string
              phase:
                description: |-
                  Phase is empty until the first replicas exist, and then Bootstrapping, Ready or Deleted. It
                  is empty again once the volume has become a standby.
                type: string
              proposedBy:
                description: ProposedBy is the node that has created the object, until
                  the controller has accepted it.
                type: string
              remote:
                description: |-
                  Remote means that the pod in OwnerPod has a remote mount, and is the only client. A keeper then owns
                  the volume, and OwnerNode is that keeper's node.
                type: boolean
              replicaStates:
                additionalProperties:
                  type: string
                description: |-
                  ReplicaStates has the state of each member, by its replica ID. Like Copies, it usually
                  records a failure only after 15 seconds.
                type: object
              replicas:
                description: Replicas is the number of replicas that the volume is
                  being brought to. 0 means 1.
                type: integer
              restoredFrom:
                description: RestoredFrom is not empty if the volume must not start
                  empty. It usually names a snapshot.
                type: string
              revert:
                description: Revert describes the latest revert.
                properties:
                  id:
                    description: ID is the same for all volumes that are reverted
                      together.
                    type: string
                  keeper:
                    description: Keeper is the report of the keeper that verifies
                      or writes this volume.
                    properties:
                      done:
                        description: Done is set once the keeper has completed the
                          phase.
                        type: boolean
                      error:
                        description: Error is why the last attempt failed.
                        maxLength: 1024
                        type: string
                      unusable:
                        description: Unusable is set if Error means that the snapshot
                          is missing or corrupt.
                        type: boolean
                    type: object
                  message:
                    description: Message explains what the revert is waiting for,
                      or why it failed.
                    type: string
                  phase:
                    description: Phase is Waiting, Saving, Verifying, Writing, Succeeded
                      or Failed.
                    type: string
                  request:
                    description: Request is the value of the annotation remora.dev/revert.
                    type: string
                  safety:
                    description: Safety names the Snapshot that holds the data from
                      before the revert.
                    type: string
                  volumes:
                    description: |-
                      Volumes lists the volumes that are reverted together. The first has the annotation, and its phase
                      decides for all.
                    items:
                      description: RevertVolume is one of the volumes of a revert.
                      properties:
                        id:
                          description: ID is its status.id.
                          type: string
                        name:
                          description: Name is the name of the Volume.
                          type: string
                        number:
                          description: Number is the number of the volume's snapshot.
                            For a point in time, it is that of the base.
                          format: int64
                          type: integer
                      required:
                      - id
                      - name
                      - number
                      type: object
                    type: array
                type: object
              reverts:
                description: |-
                  Reverts counts the requests to revert the volume that had the expected number, including
                  those that failed. Only the Volume with the request counts it.
                type: integer
              source:
                description: Source is the claim's dataSource, for as long as the
                  volume depends on it.
                properties:
                  class:
                    description: Class is the VolumeClass whose bucket holds the temporary
                      snapshot of a cloned claim.
                    type: string
                  id:
                    description: |-
                      ID is the volume whose snapshot this volume reads, in the volume's own bucket and
                      namespace. spec.from is set once that snapshot is pinned.
                    type: string
                  kind:
                    description: Kind is PersistentVolumeClaim, VolumeSnapshot, or
                      Volume for an import.
                    type: string
                  name:
                    description: Name is the name of the dataSource.
                    type: string
                  namespace:
                    description: Namespace is the namespace of the dataSource.
                    type: string
                  node:
                    description: Node is the node that the scheduler has selected
                      for the first pod, if any.
                    type: string
                  number:
                    description: Number is the number of that snapshot.
                    format: int64
                    type: integer
                  volume:
                    description: |-
                      Volume is set instead if a class has no bucket, or the source is superseded. It names the
                      Volume whose replica the keeper on status.assignedNode copies.
                    type: string
                type: object
              standby:
                description: Standby is the role of this cluster, if other clusters
                  can have the volume, too.
                properties:
                  accepted:
                    description: Accepted is the request for a promotion that is being
                      carried out.
                    type: string
                  activeSite:
                    description: ActiveSite is the site that the bucket names.
                    type: string
                  activeState:
                    description: |-
                      ActiveState is the state of that site: active, released, promoting or unknown. It is cleared
                      when a periodic read of the bucket fails.
                    type: string
                  activeToken:
                    description: ActiveToken is the token of that site.
                    type: string
                  demotions:
                    description: Demotions counts how often the volume has given up
                      its replicas.
                    type: integer
                  finalSnapshot:
                    description: FinalSnapshot names the Snapshot of a demotion.
                    type: string
                  keeper:
                    description: Keeper is the task of the keeper on status.assignedNode.
                    properties:
                      promote:
                        description: Promote means that the keeper creates the first
                          replica.
                        type: boolean
                      report:
                        description: Report is written by the keeper.
                        properties:
                          error:
                            description: Error is why the last step failed.
                            maxLength: 1024
                            type: string
                          ready:
                            description: Ready means that the seed is no longer needed,
                              and that a warm copy is complete.
                            type: boolean
                        type: object
                      seedDisk:
                        description: SeedDisk is the disk directory of that replica.
                        type: string
                      seedReplica:
                        description: SeedReplica is the former replica that the local
                          copy starts from.
                        type: string
                      warm:
                        description: Warm means that the keeper maintains a local
                          copy.
                        type: boolean
                    type: object
                  lagSeconds:
                    description: |-
                      LagSeconds was the time since RecoverableUntil at the last update, or 0 if the volume was
                      released. It is set only in the role Standby.
                    format: int64
                    type: integer
                  message:
                    description: Message explains what the volume is waiting for.
                    type: string
                  of:
                    description: Of is the value of the claim's annotation remora.dev/standby-of.
                    type: string
                  promotedEpoch:
                    description: PromotedEpoch was status.epoch at the end of the
                      last promotion.
                    format: int64
                    type: integer
                  recoverableUntil:
                    description: RecoverableUntil is a time up to which a promotion
                      keeps every write that fsync has acknowledged.
                    format: date-time
                    type: string
                  refusal:
                    description: Refusal is why that request has had no effect.
                    type: string
                  replaces:
                    description: Replaces is the token that a promotion replaces.
                    type: string
                  request:
                    description: Request is the latest value of the annotation remora.dev/standby
                      that named the right generation.
                    type: string
                  role:
                    description: Role is Importing, Standby, Promoting, Active, Demoting
                      or Superseded.
                    type: string
                  site:
                    description: Site identifies this cluster. It is the UID of the
                      namespace kube-system.
                    type: string
                  windows:
                    description: Windows lists the newest intervals in which any point
                      in time can be promoted, oldest first.
                    items:
                      description: RecoveryWindow is an interval without a gap in
                        the shipped log.
                      properties:
                        from:
                          description: From is the start of the interval.
                          format: date-time
                          type: string
                        until:
                          description: Until is the end of the interval.
                          format: date-time
                          type: string
                      required:
                      - from
                      - until
                      type: object
                    type: array
                type: object
              summary:
                description: Summary is what `kubectl get volumes` prints.
                properties:
                  node:
                    description: |-
                      Node is the node of Pod. With sharing "cluster", it is the node of the keeper that owns the
                      volume.
                    type: string
                  nodes:
                    description: Nodes lists the nodes that have a replica or the
                      witness, separated by commas.
                    type: string
                  pod:
                    description: |-
                      Pod is the pod that uses the volume. Unlike ownerPod, it is cleared a few seconds after that
                      pod has ended. With sharing "cluster", it is the first client and the number of others, as in
                      "web-0,+2".
                    type: string
                  size:
                    description: Size is spec.size as a quantity, such as 8Gi.
                    type: string
                  state:
                    description: |-
                      State is Pending, Ready, Degraded (it works with fewer replicas than wanted), Unavailable (no
                      quorum is confirmed, or writes are blocked), Reverting, Terminating, Deleted, or standby.role
                      unless that is Active. Unlike the phase, it follows the replicas' health.
                    type: string
                type: object
              survivor:
                description: |-
                  Survivor is the replica that continues alone after an administrator accepted data loss. It is
                  cleared once that replica has done so.
                type: string
              used:
                description: |-
                  Used is the percentage of the volume's size that is in use. It changes at most every 30
                  seconds, and keeps its last value while no pod uses the volume. Raw devices and volumes with
                  engine local are not measured.
                type: string
              usedInodes:
                description: UsedInodes is the percentage of the volume's inodes that
                  is in use.
                type: string
              verification:
                description: Verification is the result of the last annotation remora.dev/verify.
                properties:
                  healed:
                    description: Healed is the number of repaired blocks.
                    format: int64
                    type: integer
                  index:
                    description: Index is the log position at which the replicas were
                      compared.
                    format: int64
                    type: integer
                  problems:
                    description: Problems has one sentence for each problem.
                    items:
                      type: string
                    type: array
                    x-kubernetes-list-type: atomic
                  request:
                    description: Request is the value of the annotation remora.dev/verify.
                    type: string
                  same:
                    description: Same is set if all replicas were the same.
                    type: boolean
                type: object
              witness:
                description: Witness is the node of the witness, if there is one.
                type: string
              workload:
                description: |-
                  Workload is the KIND/NAME of the workload that creates the pods of an annotated volume. It is
                  empty for a claim, for a ReplicaSet without a Deployment, and for controllers outside the API
                  groups apps and batch.
                type: string
              zones:
                additionalProperties:
                  type: string
                description: Zones maps the nodes of the replicas to their zones,
                  unless all are in one zone.
                type: object
            type: object
            x-kubernetes-preserve-unknown-fields: true
            x-kubernetes-validations:
            - message: 'a Ready volume cannot return to an earlier phase: empty replicas
                would be mistaken for its content'
              rule: '!has(oldSelf.phase) || oldSelf.phase != ''Ready'' || has(self.phase)
                && self.phase in [''Ready'', ''Deleted''] || has(self.standby) &&
                has(self.standby.demotions) && (!has(oldSelf.standby) || !has(oldSelf.standby.demotions)
                || self.standby.demotions > oldSelf.standby.demotions)'
            - message: 'the epoch cannot decrease: two owners would get the same epoch'
              rule: '!has(oldSelf.epoch) || has(self.epoch) && self.epoch >= oldSelf.epoch'
            - message: the volume is being reverted, and status.revert cannot be removed;
                if a Remora component sent this update, upgrade it
              rule: '!has(oldSelf.revert) || !has(oldSelf.revert.phase) || !(oldSelf.revert.phase
                in [''Saving'', ''Verifying'', ''Writing'']) || has(self.revert)'
            - message: status.importedFrom cannot be removed; if a Remora component
                sent this update, upgrade it
              rule: '!has(oldSelf.importedFrom) || has(self.importedFrom)'
            - message: another cluster may have this volume, and status.standby cannot
                be removed; if a Remora component sent this update, upgrade it
              rule: '!has(oldSelf.standby) || !has(oldSelf.standby.role) || has(self.standby)'
        required:
        - spec
        type: object
    served: true
    storage: true
    subresources: {}
