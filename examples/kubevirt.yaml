# A KubeVirt machine that can migrate live. This has not been run; see docs/use/virtual-machines.md.
# Upload an image to its disk with: virtctl image-upload dv vm-root --no-create --force-bind --image-path IMAGE
apiVersion: cdi.kubevirt.io/v1beta1
kind: StorageProfile
metadata:
  name: remora-shared
spec:
  cloneStrategy: copy
  claimPropertySets:
  - {accessModes: [ReadWriteMany], volumeMode: Block}
  - {accessModes: [ReadWriteMany], volumeMode: Filesystem}
---
apiVersion: kubevirt.io/v1
kind: VirtualMachine
metadata:
  name: vm
spec:
  runStrategy: Always
  dataVolumeTemplates:
  - metadata:
      name: vm-root
    spec:
      source:
        upload: {}
      storage:
        storageClassName: remora-shared
        resources:
          requests: {storage: 10Gi}
  template:
    spec:
      evictionStrategy: LiveMigrate
      domain:
        memory: {guest: 1Gi}
        devices:
          disks:
          - {name: root, cache: none, disk: {bus: virtio}}
          interfaces:
          - {name: default, masquerade: {}, ports: [{port: 22}]}
      networks:
      - {name: default, pod: {}}
      volumes:
      - {name: root, dataVolume: {name: vm-root}}
