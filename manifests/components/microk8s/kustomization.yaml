# MicroK8s uses a different kubelet root directory. Add this component to any overlay for node mode:
#   components: [../../components/microk8s]
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
- target: {kind: DaemonSet, name: remora-node}
  patch: |
    - {op: test, path: /spec/template/spec/containers/0/args/1, value: --kubelet-dir=/var/lib/kubelet}
    - {op: replace, path: /spec/template/spec/containers/0/args/1, value: --kubelet-dir=/var/snap/microk8s/common/var/lib/kubelet}
    - {op: replace, path: /spec/template/spec/containers/0/volumeMounts/0/mountPath, value: /var/snap/microk8s/common/var/lib/kubelet/pods}
    - {op: replace, path: /spec/template/spec/containers/0/volumeMounts/1/mountPath, value: /var/snap/microk8s/common/var/lib/kubelet/plugins/remora.dev}
    - {op: replace, path: /spec/template/spec/containers/0/volumeMounts/2/mountPath, value: /var/snap/microk8s/common/var/lib/kubelet/plugins_registry}
    - {op: replace, path: /spec/template/spec/containers/0/volumeMounts/5/mountPath, value: /var/snap/microk8s/common/var/lib/kubelet/plugins/kubernetes.io/csi/volumeDevices/publish}
    - {op: replace, path: /spec/template/spec/volumes/0/hostPath/path, value: /var/snap/microk8s/common/var/lib/kubelet/pods}
    - {op: replace, path: /spec/template/spec/volumes/1/hostPath/path, value: /var/snap/microk8s/common/var/lib/kubelet/plugins/remora.dev}
    - {op: replace, path: /spec/template/spec/volumes/2/hostPath/path, value: /var/snap/microk8s/common/var/lib/kubelet/plugins_registry}
    - {op: replace, path: /spec/template/spec/volumes/5/hostPath/path, value: /var/snap/microk8s/common/var/lib/kubelet/plugins/kubernetes.io/csi/volumeDevices/publish}
