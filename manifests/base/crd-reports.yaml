---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    controller-gen.kubebuilder.io/version: v0.23.0
  name: storagereports.remora.dev
spec:
  group: remora.dev
  names:
    kind: StorageReport
    listKind: StorageReportList
    plural: storagereports
    singular: storagereport
  scope: Namespaced
  versions:
  - name: v1alpha1
    schema:
      openAPIV3Schema:
        description: |-
          StorageReport is what the controller knows about the volumes of one namespace: their problems, their
          budget, and those that can be undeleted. The controller keeps one, named remora, in each namespace
          that has opted in. kubectl remora reads it for users who may not see the rest of the cluster.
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
          status:
            description: StorageReportStatus names no object of another tenant.
            properties:
              bucketBytes:
                description: |-
                  BucketBytes is the size of the namespace's snapshots, logs and cold data in the buckets of its volumes'
                  classes. It is measured after each snapshot, and every six hours.
                format: int64
                type: integer
              budget:
                description: Budget is the namespace's limit, and its use.
                properties:
                  limit:
                    description: Limit is the most bytes that the sizes of the volumes
                      may add up to. 0 means no limit.
                    format: int64
                    type: integer
                  used:
                    description: Used is the total size of the volumes, in bytes.
                    format: int64
                    type: integer
                type: object
              deleted:
                description: Deleted lists the volumes that kubectl remora undelete
                  can recover, the most recently deleted first.
                items:
                  description: DeletedVolume is a volume whose data is still kept.
                  properties:
                    claim:
                      description: Claim is its spec.claim.
                      type: string
                    id:
                      description: ID is its status.id.
                      type: string
                    name:
                      description: Name is the name of the Volume.
                      type: string
                    time:
                      description: Time is when it was deleted.
                      format: date-time
                      type: string
                    until:
                      description: Until is when its data is deleted.
                      format: date-time
                      type: string
                    used:
                      description: Used is its status.used.
                      type: string
                  required:
                  - id
                  - name
                  - time
                  - until
                  type: object
                type: array
                x-kubernetes-list-type: atomic
              findings:
                description: Findings lists the problems that kubectl remora doctor
                  shows for the namespace, the most severe first.
                items:
                  description: Finding is one result of kubectl remora doctor.
                  properties:
                    about:
                      description: About is the kind and the name of the object.
                      type: string
                    fix:
                      description: Fix is a command to run or a change to make.
                      type: string
                    level:
                      description: Level is stops, warns or ok.
                      type: string
                    text:
                      description: Text describes the problem.
                      type: string
                  required:
                  - about
                  - level
                  - text
                  type: object
                type: array
                x-kubernetes-list-type: atomic
              system:
                description: System is the namespace in which Remora is installed.
                type: string
              undelete:
                description: Undelete is the outcome of the last annotation remora.dev/undelete.
                properties:
                  refusal:
                    description: Refusal is why the request was not carried out. It
                      is empty after a success.
                    type: string
                  request:
                    description: Request is the value of the annotation.
                    type: string
                type: object
            type: object
        type: object
    served: true
    storage: true
    subresources:
      status: {}
