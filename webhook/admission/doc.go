// Package admission is the Kubernetes admission webhook server around the pure functions of package
// webhook. See docs/reference/components.md#webhook for the administrator's guide.
//
// # Admission of a pod
//
//  1. The API server sends each new pod in an opted-in namespace to /mutate-pods (pods.mutate).
//     webhook.Inject, which `remora inject` also uses, patches the pod. Classes come from the
//     cluster, and placement pins the pod to the nodes that hold its volumes.
//  2. If other webhooks then change the pod, step 1 runs again (reinvocationPolicy IfNeeded).
//     Injection is idempotent, so this only restores what they removed.
//  3. The API server sends the result to /validate-pods (pods.validate). webhook.Verify rejects the
//     pod if the sidecar has been altered. The pod has its name and UID only at this point, so this
//     step emits the event that says what was injected, or why nothing was.
//  4. Workloads are sent to /mutate-workloads when they are created or updated. A template whose
//     containers mount a Remora volume gets an emptyDir with that name, which the API server
//     requires. Workloads then go to /validate-workloads, so that the user immediately sees the
//     errors for which their pods would be rejected. Classes and schedules go to /validate-objects
//     for the same reason.
//
// # Invariants
//
//   - The handlers write nothing except events, and no events on a dry run. Volumes and classes are
//     only read.
//   - A failed lookup is an error and rejects the pod, so no pod starts without its volumes.
//   - A rejection lists all problems at once, each with the field, the value, the allowed values
//     and the fix.
//   - Certificates are rotated without dropping connections.
package admission
