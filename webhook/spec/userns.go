package spec

import corev1 "k8s.io/api/core/v1"

// UserNamespace says whether a pod has one of its own (hostUsers: false). The container runtime then maps the
// owners of each mount that a container names, but not those of mounts below it. So the sidecar of such a pod
// names each of its directories as a subPath.
func UserNamespace(pod *corev1.PodSpec) bool { return pod.HostUsers != nil && !*pod.HostUsers }

// DiskSubPath is where the node plugin shows such a sidecar the disk directory of a pod volume. The
// directory's own name is chosen on the node, too late for the pod's spec; it is a symbolic link to here.
func DiskSubPath(volume string) string { return "volume-" + volume }
