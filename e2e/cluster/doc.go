// Command cluster runs a real Kubernetes of three nodes on one Debian machine, for development and e2e tests:
//
//	cluster up                      build what is missing, start; a cluster that is up stays
//	cluster down                    stop, and leave no process, namespace, link, mount or cgroup; node data goes, programs stay
//	cluster load TAR...             import images into every node
//	cluster node-up|node-kill NODE  power on and off; off is SIGKILL to everything of the node at once
//	cluster node-cut NODE           its network drops everything
//	cluster node-freeze NODE [NAME] its processes stand still, or those of one name
//	cluster node-mend NODE [NAME]   ends both, but for the processes of one name
//	cluster api-down|api-up         the API server
//	cluster etcd-save|etcd-restore  a backup of etcd, and the way back to it
//	cluster exec NODE PROGRAM...    run a program in a node's namespaces
//	cluster env                     print KUBECONFIG and PATH for a shell
//
// A node is a tree of processes below one that has a pid, mount, network, UTS and IPC namespace of its own (node-init.sh):
// containerd and runc of Debian, a kubelet, kube-proxy. The control plane runs beside the nodes. All traffic stays on a bridge
// of this machine. docs/test-cluster.md is for its users.
//
// What looks needless here, and is not:
//
//   - A machine with cgroup v1 has to stay one: the kubelet has failCgroupV1 false and cgroupRoot /remora-nX, and a node no unified mount.
//   - Without CAP_SYS_RESOURCE runc cannot give a sandbox its negative oom_score_adj: containerd has restrict_oom_score_adj.
//   - The kubelet wants sysctls of the whole machine: it is shown files with the values that it wants, bound over them.
//   - A new mount namespace gets a copy of the mount table, which pins other people's FUSE mounts: they are unmounted first.
//   - When a node has died, its pods' cgroups are removed, or the next kubelet spends 3 s on each.
//   - The API server is outside the pods' network: --enable-aggregator-routing has it call webhooks at their pods.
//   - All of Kubernetes but the API server is one program with many names: one link, not five.
//   - The kubelet's collection of images is off: containerd 1.6 does not pin the pause image, which a nearly full disk had it remove.
//   - bash reads a script as it goes: node-init.sh must not be written again while a node runs.
package main
