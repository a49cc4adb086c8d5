package spec

import corev1 "k8s.io/api/core/v1"

// UserNamespace reports whether a pod has its own user namespace (hostUsers: false). The container
// runtime then ID-maps each mount that a container lists, but not the mounts nested below it. The
// sidecar of such a pod therefore lists each of its directories as a subPath mount.
func UserNamespace(pod *corev1.PodSpec) bool { return pod.HostUsers != nil && !*pod.HostUsers }

// DiskSubPath returns the subPath at which the node plugin exposes a pod volume's disk directory to
// a sidecar in a user namespace. The directory's real name is chosen on the node, too late for the
// pod spec, so the real name is a symbolic link to this path.
func DiskSubPath(volume string) string { return "volume-" + volume }
