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
          Snapshot is one moment of one or more volumes, in the bucket of their class. Its data stays there when the
          object is deleted; kubectl remora snapshot delete deletes both.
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
            description: SnapshotSpec says of which volumes, and what runs around
              that moment.
            properties:
              hooks:
                description: Hooks need the right to exec into the pods of the namespace.
                properties:
                  after:
                    description: After the moment, also if it was not taken. They
                      do not wait for the upload.
                    items:
                      description: Hook is one command.
                      properties:
                        command:
                          description: Command is a program and its arguments, without
                            a shell.
                          items:
                            type: string
                          minItems: 1
                          type: array
                        container:
                          description: 'Container in which it runs. Pods without it
                            are passed over. Default: the first of each pod.'
                          type: string
                        timeout:
                          description: 'Timeout is from 1s to 1h. Default: 30s.'
                          type: string
                      required:
                      - command
                      type: object
                    type: array
                  before:
                    description: Before the moment. If one fails, there is no snapshot.
                    items:
                      description: Hook is one command.
                      properties:
                        command:
                          description: Command is a program and its arguments, without
                            a shell.
                          items:
                            type: string
                          minItems: 1
                          type: array
                        container:
                          description: 'Container in which it runs. Pods without it
                            are passed over. Default: the first of each pod.'
                          type: string
                        timeout:
                          description: 'Timeout is from 1s to 1h. Default: 30s.'
                          type: string
                      required:
                      - command
                      type: object
                    type: array
                type: object
              selector:
                description: Selector chooses pods of the namespace. Without it, volumes
                  must be given.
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
                description: 'Volumes of these pods, as data-db-0, or as data for
                  that of each pod. Default: all.'
                items:
                  type: string
                type: array
            type: object
            x-kubernetes-validations:
            - message: 'a Snapshot is taken once: make another'
              rule: self == oldSelf
          status:
            description: SnapshotStatus is written by the controller.
            properties:
              class:
                description: Class names the bucket.
                type: string
              consistency:
                description: Consistency is Application if there were hooks before
                  the moment and all hooks succeeded, else Crash.
                type: string
              message:
                description: Message says what it waits for, or what went wrong.
                type: string
              phase:
                description: Phase is Pending, Taking, Uploading, Stored or Failed.
                type: string
              time:
                description: Time is the moment.
                format: date-time
                type: string
              volumes:
                items:
                  description: SnapshotVolume is one volume's part of a Snapshot.
                  properties:
                    bytes:
                      description: Bytes of content.
                      format: int64
                      type: integer
                    id:
                      type: string
                    name:
                      type: string
                    number:
                      description: Number is the N of NAME@N, once it is stored.
                      format: int64
                      type: integer
                    time:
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
        description: SnapshotSchedule makes Snapshots, and deletes old ones. They
          stay when it is deleted.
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
            description: SnapshotScheduleSpec says when, of what, and which stay.
            properties:
              hooks:
                description: Hooks need the right to exec into the pods of the namespace.
                properties:
                  after:
                    description: After the moment, also if it was not taken. They
                      do not wait for the upload.
                    items:
                      description: Hook is one command.
                      properties:
                        command:
                          description: Command is a program and its arguments, without
                            a shell.
                          items:
                            type: string
                          minItems: 1
                          type: array
                        container:
                          description: 'Container in which it runs. Pods without it
                            are passed over. Default: the first of each pod.'
                          type: string
                        timeout:
                          description: 'Timeout is from 1s to 1h. Default: 30s.'
                          type: string
                      required:
                      - command
                      type: object
                    type: array
                  before:
                    description: Before the moment. If one fails, there is no snapshot.
                    items:
                      description: Hook is one command.
                      properties:
                        command:
                          description: Command is a program and its arguments, without
                            a shell.
                          items:
                            type: string
                          minItems: 1
                          type: array
                        container:
                          description: 'Container in which it runs. Pods without it
                            are passed over. Default: the first of each pod.'
                          type: string
                        timeout:
                          description: 'Timeout is from 1s to 1h. Default: 30s.'
                          type: string
                      required:
                      - command
                      type: object
                    type: array
                type: object
              keep:
                description: |-
                  Keep says which snapshots stay: the last ones, and the newest of each of so many hours, days, weeks and
                  months that have one.
                minProperties: 1
                properties:
                  daily:
                    description: Count is a number of snapshots.
                    maximum: 1000
                    minimum: 1
                    type: integer
                  hourly:
                    description: Count is a number of snapshots.
                    maximum: 1000
                    minimum: 1
                    type: integer
                  last:
                    description: Count is a number of snapshots.
                    maximum: 1000
                    minimum: 1
                    type: integer
                  monthly:
                    description: Count is a number of snapshots.
                    maximum: 1000
                    minimum: 1
                    type: integer
                  weekly:
                    description: Count is a number of snapshots.
                    maximum: 1000
                    minimum: 1
                    type: integer
                type: object
              schedule:
                description: 'Schedule is written as a CronJob''s: "0 3 * * *", "@hourly",
                  "@every 10m".'
                type: string
              selector:
                description: Selector chooses pods of the namespace. Without it, volumes
                  must be given.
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
                description: Suspend makes no more snapshots, and deletes none.
                type: boolean
              timeZone:
                description: 'TimeZone of the schedule, and of the days that keep
                  counts: "Europe/Berlin". Default: UTC.'
                type: string
              volumes:
                description: 'Volumes of these pods, as data-db-0, or as data for
                  that of each pod. Default: all.'
                items:
                  type: string
                type: array
            required:
            - keep
            - schedule
            type: object
          status:
            description: SnapshotScheduleStatus is written by the controller.
            properties:
              lastScheduleTime:
                format: date-time
                type: string
              lastSuccessfulTime:
                format: date-time
                type: string
              message:
                description: Message says why it makes no snapshots, or what has kept
                  them from the bucket since the last one that is there.
                type: string
            type: object
        required:
        - spec
        type: object
    served: true
    storage: true
    subresources:
      status: {}
