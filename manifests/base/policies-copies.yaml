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
# A node plugin may change only the Volumes that are granted to its node, and what it creates is a proposal
# to the controller. The node's name comes from the plugin's token, where the API server records it.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: volume-grants.remora.dev, labels: {app.kubernetes.io/component: copies}}
spec:
  matchConstraints:
    resourceRules: [{apiGroups: [remora.dev], apiVersions: ["*"], operations: [CREATE, UPDATE], resources: [volumes]}]
  matchConditions:
  - {name: a-node-plugin, expression: "request.userInfo.username == 'system:serviceaccount:remora-system:remora-node'"}
  variables:
  - {name: node, expression: "request.userInfo.extra['authentication.kubernetes.io/node-name'][0]"}
  - {name: was, expression: "oldObject.?status.orValue({})"}
  - {name: now, expression: "object.?status.orValue({})"}
  validations:
  - expression: "oldObject != null || variables.now.?proposedBy.orValue('') == variables.node"
    reason: Forbidden
    message: a node plugin must set status.proposedBy of a new Volume to its own node; if it is being upgraded, the next one does
  - expression: >-
      oldObject == null || !has(variables.was.proposedBy) && (
      variables.node in variables.was.?grants.?nodes.orValue([]) + variables.was.?nodes.orValue([]) ||
      variables.node == variables.was.?assignedNode.orValue('') ||
      ['members', 'garbage', 'clients'].exists(list, variables.was[?list].orValue([]).exists(item, item.node == variables.node)))
    reason: Forbidden
    messageExpression: "'node ' + variables.node + ' has no grant for this Volume'"
  - expression: >-
      oldObject == null ||
      ['class', 'reclaim', 'keepFor', 'claim', 'from', 'fs', 'limits'].all(f, object.spec[?f] == oldObject.spec[?f]) &&
      ['grants', 'proposedBy', 'importedFrom'].all(f, variables.now[?f] == variables.was[?f]) &&
      variables.now.?id.orValue(object.metadata.uid) == variables.was.?id.orValue(object.metadata.uid) &&
      variables.now.?generation.orValue(0) >= variables.was.?generation.orValue(0) &&
      (!has(variables.now.source) || ['kind', 'namespace', 'name'].all(f, variables.now.source[?f] == variables.was.?source[?f])) &&
      (!variables.now.?standby.?of.hasValue() || variables.now.standby.?of == variables.was.?standby.?of) &&
      ['remora.dev/revert', 'remora.dev/revert-with'].all(a, object.metadata.?annotations[?a] == oldObject.metadata.?annotations[?a]) &&
      object.metadata.?ownerReferences == oldObject.metadata.?ownerReferences &&
      oldObject.metadata.?finalizers.orValue([]).all(f, f in object.metadata.?finalizers.orValue([]))
    reason: Forbidden
    message: a node plugin may not change the identity, class, source, retention or grants of a Volume
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: volume-grants.remora.dev, labels: {app.kubernetes.io/component: copies}}
spec: {policyName: volume-grants.remora.dev, validationActions: [Deny]}
---
# Users with the role edit may delete their Volumes, and submit requests in annotations. The role is in this
# file because it is safe only with the policy below, which limits everyone who lacks the verb update.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: remora-edit-volumes
  labels: {rbac.authorization.k8s.io/aggregate-to-edit: "true", app.kubernetes.io/component: copies}
rules:
- {apiGroups: [remora.dev], resources: [volumes], verbs: [patch, delete]}
- {apiGroups: [remora.dev], resources: [storagereports], verbs: [patch]}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: volume-requests.remora.dev, labels: {app.kubernetes.io/component: copies}}
spec:
  matchConstraints:
    resourceRules: [{apiGroups: [remora.dev], apiVersions: ["*"], operations: [UPDATE], resources: [volumes]}]
  matchConditions:
  - name: not-remora
    expression: "!request.userInfo.username.startsWith('system:serviceaccount:remora-system:remora-')"
  - name: a-tenant
    expression: "!authorizer.group('remora.dev').resource('volumes').namespace(request.namespace).name(request.name).check('update').allowed()"
  variables:
  - {name: requests, expression: "['remora.dev/verify', 'remora.dev/size', 'remora.dev/revert', 'remora.dev/revert-with']"}
  validations:
  - expression: >-
      [object, oldObject].all(o, dyn(o.spec).all(f, f == 'reclaim' || object.spec[?f] == oldObject.spec[?f]) &&
      o.metadata.?annotations.orValue({}).all(a, a in variables.requests ||
      object.metadata.?annotations[?a] == oldObject.metadata.?annotations[?a])) &&
      ['labels', 'finalizers', 'ownerReferences'].all(f, object.metadata[?f] == oldObject.metadata[?f]) &&
      object.?status == oldObject.?status
    reason: Forbidden
    message: >-
      only an administrator may change the placement, class or size of a Volume; allowed: spec.reclaim, and the commands
      kubectl remora grow, verify and snapshot revert
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: volume-requests.remora.dev, labels: {app.kubernetes.io/component: copies}}
spec: {policyName: volume-requests.remora.dev, validationActions: [Deny]}
---
# A node plugin may only write its own node's entry in the address book, and its own requests for keys.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: address-book.remora.dev, labels: {app.kubernetes.io/component: copies}}
spec:
  matchConstraints:
    resourceRules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [configmaps]}]
  matchConditions:
  - {name: a-node-plugin, expression: "request.userInfo.username == 'system:serviceaccount:remora-system:remora-node'"}
  variables:
  - {name: node, expression: "request.userInfo.extra['authentication.kubernetes.io/node-name'][0]"}
  validations:
  - expression: >-
      object.metadata.name == 'node.' + variables.node ||
      !('remora.dev/contact' in object.metadata.?labels.orValue({})) &&
      (object.metadata.name.startsWith('budget.') || object.metadata.name == 'requests.' + variables.node)
    message: a node plugin may only write the address book entry (ConfigMap node.NAME) and the requests of its own node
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
---
# Only users who may exec into pods may create or change a spec that has hooks. Every change to such
# a spec is checked, because a different selector would run the hooks in different pods. The
# controller is exempt, because it copies hooks from SnapshotSchedules to Snapshots.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: hooks.remora.dev, labels: {app.kubernetes.io/component: copies}}
spec:
  matchConstraints:
    resourceRules: [{apiGroups: [remora.dev], apiVersions: ["*"], operations: [CREATE, UPDATE], resources: [snapshots, snapshotschedules]}]
  matchConditions:
  - {name: not-the-controller, expression: "request.userInfo.username != 'system:serviceaccount:remora-system:remora-controller'"}
  validations:
  - expression: >-
      !has(object.spec.hooks) || oldObject != null && object.spec == oldObject.spec ||
      authorizer.group('').resource('pods').subresource('exec').namespace(request.namespace).check('create').allowed()
    reason: Forbidden
    message: hooks run commands in pods, and you may not exec into the pods of this namespace; remove spec.hooks, or ask an administrator for the pods/exec permission
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: hooks.remora.dev, labels: {app.kubernetes.io/component: copies}}
spec: {policyName: hooks.remora.dev, validationActions: [Deny]}
