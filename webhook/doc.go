// Package webhook injects the Remora sidecar into annotated pods. It consists of pure functions and
// does no I/O. Package admission serves it as a Kubernetes admission webhook, and `remora inject`
// applies it to files. "The injector" refers to this code in either role.
//
//  1. spec.Parse parses the pod's annotations into a Spec.
//  2. Check validates the Spec against the pod: mount paths, names and existing volumes.
//  3. Patch adds the sidecar, its volumes and the status annotation, or updates an earlier
//     injection.
//  4. Inject applies these steps to whole manifests. It splits them into documents, patches the pod
//     templates, and preserves everything else byte for byte.
//
// Injection is idempotent. All problems in all documents are reported at once, and no output is
// produced if there are any. Application containers are not changed, except for subPathExpr and one
// environment variable in privileged mode.
package webhook
