// Package node implements the node plugin, which is the CSI driver of both inline volumes and
// PersistentVolumes. The plugin creates the FUSE mounts for the pods on one node, and keeps their
// descriptors open across sidecar restarts. It gives each pod its disk directories, which hold the
// data of its replicas, and a private socket from which the sidecar gets its descriptors, Volume
// objects and keys. It is the only privileged part of Remora.
//
// A tenant is a namespace. A mount is served while a sidecar handles its FUSE requests; I/O on an
// unserved mount blocks. In privileged mode, Hold does the plugin's work for a single pod.
//
// # Lifecycle of a pod's volumes
//
//  1. The kubelet publishes the pod's volumes, one call each and in any order. The first call
//     admits the pod (admit.go): the plugin verifies with the API server that the pod matches the
//     request, is on this node, was injected, and is in a namespace that opted in. The plugin then
//     finds or creates each Volume object and acquires it by compare-and-swap (acquire.go). If a
//     Volume's only replica is on another node, or its owner still exists, the call fails with an
//     event and the kubelet retries.
//  2. What is mounted at the target path depends on the volume's kind. Kind "mount" is a FUSE
//     mount, initially unserved. Kind "disks" is a small read-only tree that contains only run/,
//     with the pod's socket, and the disk directories that the Volume objects name. Kind "local" is
//     a bind mount of a directory on the node's disk.
//  3. The sidecar starts, fetches its Volumes, descriptors (package holder) and keys from the
//     socket, and serves the mounts. If the sidecar exits, the plugin keeps the descriptors for the
//     next one. A mount that stays unserved for longer than the hang budget is aborted with an
//     event, so that applications get errors instead of blocking forever. A terminating pod has a
//     shorter budget.
//  4. The kubelet unpublishes each volume. The plugin detaches and aborts the mount without
//     accessing it. A disk is written back first, if necessary through a stand-in for the sidecar
//     (standin.go), and the next pod waits for that (predecessor.go). The pod's socket is removed
//     with its last volume. Disk directories outlive pods.
//
// The Volume of a claim exists before its first pod. The plugin finds it through the claim and its
// PersistentVolume (pvc.go), and pods on one node may share it (guests.go).
//
// # Plugin restarts
//
// Mounts survive a restart of the plugin, which keeps one state file per pod in <plugin
// directory>/state. The new plugin listens on every pod's socket again, and the sidecars, which
// kept serving, send their descriptors back. If a sidecar also exited in the meantime, the FUSE
// connection is closed. The next sidecar then gets a new mount, and the pod is replaced so that
// its containers see that mount (remounts.go).
//
// # Isolation
//
// Nothing that a tenant writes determines what it gets: volume attributes are only compared with
// the pod as the API server reports it. Requests on a pod's socket are checked against the pod's
// admission (podapi.go). Paths are resolved without following symbolic links (package host).
//
// Lock order: pod.mu, then podTable.mu or diskDirs.mu, then pod.live.
package node
