# Generated from manifests/chart/templates/policies-copies.yaml by go generate; change that file.
# Only the controller and the node plugins may change the status of a Volume. A restore creates the
# object, or adds a status to one that has none.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: volume-status.remora.dev, labels: {app.kubernetes.io/component: copies}}
spec:
  matchConstraints:
    resourceRules: [{apiGroups: [remora.dev], apiVersions: ["*"], operations: [UPDATE], resources: [volumes]}]
  matchConditions:
  - name: not-remora
    expression: >-
      !(request.userInfo.username in ['system:serviceaccount:remora-system:remora-controller',
      'system:serviceaccount:remora-system:remora-node'])
  validations:
  # In privileged mode, a pod maintains its own Volumes. It is root on its node anyway.
  - expression: >-
      !has(oldObject.status) || has(object.status) && object.status == oldObject.status ||
      request.userInfo.username.startsWith('system:serviceaccount:' + request.namespace + ':') &&
      has(namespaceObject.metadata.labels) && 'remora.dev/privileged' in namespaceObject.metadata.labels &&
      namespaceObject.metadata.labels['remora.dev/privileged'] == 'allowed'
    message: >-
      the status of a Volume is managed by Remora, and an incorrect status can cause data loss; allowed: spec.size,
      spec.replicas, spec.reclaim, spec.keepFor, spec.limits; for other changes, see kubectl remora --help
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: volume-status.remora.dev, labels: {app.kubernetes.io/component: copies}}
spec: {policyName: volume-status.remora.dev, validationActions: [Deny]}
---
# A node plugin may only write its own node's entry in the address book. The node name comes from
# the plugin's service account token, where the API server records it.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: address-book.remora.dev, labels: {app.kubernetes.io/component: copies}}
spec:
  matchConstraints:
    resourceRules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [configmaps]}]
  matchConditions:
  - {name: a-node-plugin, expression: "request.userInfo.username == 'system:serviceaccount:remora-system:remora-node'"}
  validations:
  - expression: >-
      object.metadata.name.startsWith('budget.') && !('remora.dev/contact' in object.metadata.labels) ||
      object.metadata.name == 'node.' + request.userInfo.extra['authentication.kubernetes.io/node-name'][0]
    message: a node plugin may only write the address book entry (ConfigMap node.NAME) of its own node
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: address-book.remora.dev, labels: {app.kubernetes.io/component: copies}}
spec: {policyName: address-book.remora.dev, validationActions: [Deny]}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: controller.remora.dev, labels: {app.kubernetes.io/component: copies}}
spec:
  matchConstraints:
    resourceRules:
    - {apiGroups: [""], apiVersions: [v1], operations: [UPDATE, DELETE], resources: [pods, pods/status]}
    - {apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [namespaces]}
    - {apiGroups: [""], apiVersions: [v1], operations: [CREATE, UPDATE, DELETE], resources: [persistentvolumes]}
    - {apiGroups: [rbac.authorization.k8s.io], apiVersions: [v1], operations: [CREATE], resources: [rolebindings]}
  matchConditions:
  - {name: the-controller, expression: "request.userInfo.username == 'system:serviceaccount:remora-system:remora-controller'"}
  validations:
  - expression: >-
      request.kind.kind != 'Pod' || request.namespace == 'remora-system' ||
      has(oldObject.metadata.annotations) && 'remora.dev/status' in oldObject.metadata.annotations ||
      request.operation == 'DELETE' && oldObject.status.phase == 'Pending' && has(oldObject.metadata.ownerReferences) &&
      has(oldObject.spec.volumes) && oldObject.spec.volumes.exists(v, has(v.persistentVolumeClaim) || has(v.ephemeral))
    message: >-
      the controller may only update or delete injected pods and Remora's own pods, and delete the pending pods of a
      workload with claims
  - expression: >-
      request.kind.kind != 'PersistentVolume' ||
      [request.operation == 'CREATE' ? object : oldObject].all(pv, has(pv.spec.csi) && pv.spec.csi.driver == 'csi.remora.dev')
    message: the controller may only write PersistentVolumes of the driver csi.remora.dev
  - expression: "request.kind.kind in ['Pod', 'PersistentVolume'] || (request.kind.kind == 'Namespace' ? object.metadata.name : request.namespace) == 'remora-keys'"
    message: the controller may only create the namespace remora-keys, and RoleBindings in that namespace
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: controller.remora.dev, labels: {app.kubernetes.io/component: copies}}
spec: {policyName: controller.remora.dev, validationActions: [Deny]}
---
# The claim of the local bucket holds the only copy of the snapshots of the classes that use it. The
# policy is evaluated for each VolumeClass.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: local-bucket.remora.dev, labels: {app.kubernetes.io/component: copies}}
spec:
  paramKind: {apiVersion: remora.dev/v1alpha1, kind: VolumeClass}
  failurePolicy: Ignore # the CRD may be gone
  matchConstraints:
    resourceRules:
    - {apiGroups: [""], apiVersions: [v1], operations: [DELETE], resources: [namespaces, persistentvolumeclaims], resourceNames: [remora-bucket]}
  validations:
  - expression: >-
      request.kind.kind != 'Namespace' && request.namespace != 'remora-bucket' ||
      params.metadata.?annotations[?'remora.dev/bucket-moved'].orValue('') == 'none' ||
      params.?status.?bucket.?url.orValue('') != 'https://remora-bucket.remora-bucket.svc/local'
    messageExpression: >-
      'the local bucket has the only copy of the snapshots of VolumeClass ' + params.metadata.name +
      '; fix: give the class another spec.bucket and run kubectl remora snapshot move; or, to give up its snapshots, ' +
      'set its annotation remora.dev/bucket-moved to none'
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: local-bucket.remora.dev, labels: {app.kubernetes.io/component: copies}}
spec:
  policyName: local-bucket.remora.dev
  paramRef: {selector: {}, parameterNotFoundAction: Allow}
  validationActions: [Deny]
