---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    controller-gen.kubebuilder.io/version: v0.23.0
  name: snapshots.remora.dev
spec:
  group: remora.dev
  names:
    categories:
    - remora
    kind: Snapshot
    listKind: SnapshotList
    plural: snapshots
    singular: snapshot
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.phase
      name: Phase
      type: string
    - jsonPath: .status.time
      name: Time
      type: string
    - jsonPath: .status.consistency
      name: Consistency
      type: string
    - jsonPath: .status.message
      name: Message
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: |-
          Snapshot is a point-in-time backup of one or more volumes, stored in the bucket of their class.
          Deleting the object keeps the data; kubectl remora snapshot delete deletes both.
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
            description: SnapshotSpec selects the volumes of a snapshot and the hooks
              that run around it.
            properties:
              claim:
                description: |-
                  Claim names one PersistentVolumeClaim or Volume. No pod needs to use it, unless there are
                  hooks. It cannot be combined with selector or volumes.
                type: string
              claims:
                description: Claims is like Claim for several claims or Volumes, which
                  are captured at one point in time.
                items:
                  type: string
                type: array
              full:
                description: Full uploads all data, instead of reusing data that is
                  already in the bucket.
                type: boolean
              hooks:
                description: |-
                  Hooks run commands before and after the snapshot. The controller needs permission to exec
                  into the pods of the namespace, which a RoleBinding to the ClusterRole remora-hooks grants.
                properties:
                  after:
                    description: |-
                      After lists commands that run after the volumes are frozen, and also if a before hook or the
                      freeze has failed. They do not wait for the upload.
                    items:
                      description: Hook is a command that runs in a container.
                      properties:
                        command:
                          description: Command is an executable and its arguments.
                            It does not run in a shell.
                          items:
                            type: string
                          minItems: 1
                          type: array
                        container:
                          description: |-
                            Container names the container that runs the command. Pods without this container are skipped,
                            but at least one pod must have it. Default: the first container of each pod.
                          type: string
                        timeout:
                          description: |-
                            Timeout is how long to wait for the command before the hook fails, from 1s to 1h. Default:
                            30s.
                          type: string
                      required:
                      - command
                      type: object
                    type: array
                  before:
                    description: Before lists commands that run before the snapshot.
                      If one fails, no snapshot is taken.
                    items:
                      description: Hook is a command that runs in a container.
                      properties:
                        command:
                          description: Command is an executable and its arguments.
                            It does not run in a shell.
                          items:
                            type: string
                          minItems: 1
                          type: array
                        container:
                          description: |-
                            Container names the container that runs the command. Pods without this container are skipped,
                            but at least one pod must have it. Default: the first container of each pod.
                          type: string
                        timeout:
                          description: |-
                            Timeout is how long to wait for the command before the hook fails, from 1s to 1h. Default:
                            30s.
                          type: string
                      required:
                      - command
                      type: object
                    type: array
                type: object
              selector:
                description: Selector selects pods in the namespace. If it is omitted,
                  volumes, claim or claims is required.
                properties:
                  matchExpressions:
                    description: matchExpressions is a list of label selector requirements.
                      The requirements are ANDed.
                    items:
                      description: |-
                        A label selector requirement is a selector that contains values, a key, and an operator that
                        relates the key and values.
                      properties:
                        key:
                          description: key is the label key that the selector applies
                            to.
                          type: string
                        operator:
                          description: |-
                            operator represents a key's relationship to a set of values.
                            Valid operators are In, NotIn, Exists and DoesNotExist.
                          type: string
                        values:
                          description: |-
                            values is an array of string values. If the operator is In or NotIn,
                            the values array must be non-empty. If the operator is Exists or DoesNotExist,
                            the values array must be empty. This array is replaced during a strategic
                            merge patch.
                          items:
                            type: string
                          type: array
                          x-kubernetes-list-type: atomic
                      required:
                      - key
                      - operator
                      type: object
                    type: array
                    x-kubernetes-list-type: atomic
                  matchLabels:
                    additionalProperties:
                      type: string
                    description: |-
                      matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels
                      map is equivalent to an element of matchExpressions, whose key field is "key", the
                      operator is "In", and the values array contains only "value". The requirements are ANDed.
                    type: object
                type: object
                x-kubernetes-map-type: atomic
              volumes:
                description: |-
                  Volumes lists volumes of the selected pods, either by the name of the claim or of the
                  annotated Volume (data-db-0), or by the name in each pod (data). Default: all.
                items:
                  type: string
                type: array
            type: object
            x-kubernetes-validations:
            - message: 'the spec of a Snapshot is immutable: create another Snapshot'
              rule: self == oldSelf
          status:
            description: SnapshotStatus is the observed state of a Snapshot, written
              by the controller.
            properties:
              class:
                description: Class names the VolumeClass whose bucket stores the snapshot.
                type: string
              conditions:
                description: Conditions has Ready, which is true once the snapshot
                  is stored.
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
              consistency:
                description: |-
                  Consistency is Application if there were before hooks, all hooks succeeded and no container
                  exited or restarted meanwhile, otherwise Crash.
                type: string
              message:
                description: Message explains what the snapshot is waiting for, or
                  why it failed.
                type: string
              observedGeneration:
                description: ObservedGeneration is the metadata.generation that the
                  status describes.
                format: int64
                type: integer
              phase:
                description: Phase is Pending, Taking, Uploading, Stored or Failed.
                type: string
              reason:
                description: 'Reason classifies some messages: UploadDelayed, BucketFull,
                  DeletionPending or Warning.'
                type: string
              time:
                description: Time is the point in time that the snapshot captures.
                format: date-time
                type: string
              volumes:
                description: Volumes lists the volumes that the snapshot captures.
                items:
                  description: SnapshotVolume is one volume's part of a Snapshot.
                  properties:
                    bytes:
                      description: Bytes is the size of the volume's content. It is
                        set once the snapshot is stored.
                      format: int64
                      type: integer
                    claim:
                      description: Claim describes the volume and its claim at the
                        time of the snapshot.
                      properties:
                        accessMode:
                          description: AccessMode is ReadWriteOnce, ReadWriteOncePod
                            or ReadWriteMany. An annotated volume has none.
                          type: string
                        size:
                          description: Size is the size of the volume, in bytes.
                          format: int64
                          type: integer
                        storageClass:
                          description: StorageClass is the class of the claim. An
                            annotated volume has none.
                          type: string
                        volumeMode:
                          description: VolumeMode is Block for a raw device, and otherwise
                            Filesystem.
                          type: string
                      type: object
                    id:
                      description: |-
                        ID is status.id of the Volume. For a claim that has never been mounted, it is the ID of the
                        volume whose snapshot the claim starts from.
                      type: string
                    name:
                      description: Name is the name of the claim or the Volume.
                      type: string
                    node:
                      description: |-
                        Node is the node that takes the snapshot of spec.claim or spec.claims. It is cleared once the
                        snapshot is stored.
                      type: string
                    number:
                      description: Number is the N in NAME@N. It is set once the snapshot
                        is stored.
                      format: int64
                      type: integer
                    time:
                      description: Time is when the volume was frozen.
                      format: date-time
                      type: string
                  required:
                  - id
                  - name
                  - time
                  type: object
                type: array
            type: object
        required:
        - spec
        type: object
    served: true
    storage: true
    subresources:
      status: {}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    controller-gen.kubebuilder.io/version: v0.23.0
  name: snapshotschedules.remora.dev
spec:
  group: remora.dev
  names:
    categories:
    - remora
    kind: SnapshotSchedule
    listKind: SnapshotScheduleList
    plural: snapshotschedules
    singular: snapshotschedule
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.schedule
      name: Schedule
      type: string
    - jsonPath: .spec.suspend
      name: Suspend
      type: boolean
    - jsonPath: .status.lastSuccessfulTime
      name: Last success
      type: date
    - jsonPath: .status.message
      name: Message
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: |-
          SnapshotSchedule creates Snapshots periodically and deletes expired ones. Deleting the schedule
          keeps its Snapshots.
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
            description: SnapshotScheduleSpec defines when snapshots are taken, of
              which volumes, and which are retained.
            properties:
              claim:
                description: |-
                  Claim names one PersistentVolumeClaim or Volume. No pod needs to use it, unless there are
                  hooks. It cannot be combined with selector or volumes.
                type: string
              claims:
                description: Claims is like Claim for several claims or Volumes, which
                  are captured at one point in time.
                items:
                  type: string
                type: array
              full:
                description: Full uploads all data, instead of reusing data that is
                  already in the bucket.
                type: boolean
              hooks:
                description: |-
                  Hooks run commands before and after the snapshot. The controller needs permission to exec
                  into the pods of the namespace, which a RoleBinding to the ClusterRole remora-hooks grants.
                properties:
                  after:
                    description: |-
                      After lists commands that run after the volumes are frozen, and also if a before hook or the
                      freeze has failed. They do not wait for the upload.
                    items:
                      description: Hook is a command that runs in a container.
                      properties:
                        command:
                          description: Command is an executable and its arguments.
                            It does not run in a shell.
                          items:
                            type: string
                          minItems: 1
                          type: array
                        container:
                          description: |-
                            Container names the container that runs the command. Pods without this container are skipped,
                            but at least one pod must have it. Default: the first container of each pod.
                          type: string
                        timeout:
                          description: |-
                            Timeout is how long to wait for the command before the hook fails, from 1s to 1h. Default:
                            30s.
                          type: string
                      required:
                      - command
                      type: object
                    type: array
                  before:
                    description: Before lists commands that run before the snapshot.
                      If one fails, no snapshot is taken.
                    items:
                      description: Hook is a command that runs in a container.
                      properties:
                        command:
                          description: Command is an executable and its arguments.
                            It does not run in a shell.
                          items:
                            type: string
                          minItems: 1
                          type: array
                        container:
                          description: |-
                            Container names the container that runs the command. Pods without this container are skipped,
                            but at least one pod must have it. Default: the first container of each pod.
                          type: string
                        timeout:
                          description: |-
                            Timeout is how long to wait for the command before the hook fails, from 1s to 1h. Default:
                            30s.
                          type: string
                      required:
                      - command
                      type: object
                    type: array
                type: object
              keep:
                description: |-
                  Keep is the retention policy. It retains the last N snapshots, and the newest snapshot in each of
                  the last N hours, days, weeks and months that have one.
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
                    description: Last is the number of newest snapshots that are retained.
                      Unset means 1.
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
                  Schedule uses CronJob syntax: "0 3 * * *", "@hourly", "@every 10m". It runs no more often
                  than the controller's --min-schedule-interval, which is 1m by default.
                type: string
              selector:
                description: Selector selects pods in the namespace. If it is omitted,
                  volumes, claim or claims is required.
                properties:
                  matchExpressions:
                    description: matchExpressions is a list of label selector requirements.
                      The requirements are ANDed.
                    items:
                      description: |-
                        A label selector requirement is a selector that contains values, a key, and an operator that
                        relates the key and values.
                      properties:
                        key:
                          description: key is the label key that the selector applies
                            to.
                          type: string
                        operator:
                          description: |-
                            operator represents a key's relationship to a set of values.
                            Valid operators are In, NotIn, Exists and DoesNotExist.
                          type: string
                        values:
                          description: |-
                            values is an array of string values. If the operator is In or NotIn,
                            the values array must be non-empty. If the operator is Exists or DoesNotExist,
                            the values array must be empty. This array is replaced during a strategic
                            merge patch.
                          items:
                            type: string
                          type: array
                          x-kubernetes-list-type: atomic
                      required:
                      - key
                      - operator
                      type: object
                    type: array
                    x-kubernetes-list-type: atomic
                  matchLabels:
                    additionalProperties:
                      type: string
                    description: |-
                      matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels
                      map is equivalent to an element of matchExpressions, whose key field is "key", the
                      operator is "In", and the values array contains only "value". The requirements are ANDed.
                    type: object
                type: object
                x-kubernetes-map-type: atomic
              suspend:
                description: Suspend stops the schedule from creating and deleting
                  snapshots.
                type: boolean
              timeZone:
                description: |-
                  TimeZone applies to the schedule and to the periods in keep, such as "Europe/Berlin".
                  Default: UTC.
                type: string
              volumes:
                description: |-
                  Volumes lists volumes of the selected pods, either by the name of the claim or of the
                  annotated Volume (data-db-0), or by the name in each pod (data). Default: all.
                items:
                  type: string
                type: array
            required:
            - keep
            - schedule
            type: object
          status:
            description: SnapshotScheduleStatus is the observed state of a schedule,
              written by the controller.
            properties:
              conditions:
                description: |-
                  Conditions has Ready, which is false if the schedule is invalid or exceeds the namespace's
                  limit of schedules. Unless the schedule is suspended, it is also false if a Snapshot cannot
                  be created, or one has failed since the last stored one.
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
              lastScheduleTime:
                description: LastScheduleTime is the scheduled time of the newest
                  Snapshot.
                format: date-time
                type: string
              lastSuccessfulTime:
                description: LastSuccessfulTime is the time of the newest stored Snapshot.
                format: date-time
                type: string
              message:
                description: |-
                  Message explains why the schedule creates no snapshots, why none has reached the bucket since
                  the last successful one, or why it runs less often than requested.
                type: string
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
