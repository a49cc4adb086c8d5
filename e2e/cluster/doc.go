// Command cluster runs a three-node Kubernetes cluster on one Debian machine, for development and
// end-to-end tests:
//
//	cluster up                      build missing binaries and start whatever is not running
//	  --strict                      with the restrictions of a hardened cluster (strict.go)
//	  --ipv6                        with only IPv6 addresses
//	  --kubernetes=DIRECTORY        with the binaries of another Kubernetes release
//	cluster down                    stop and remove everything except the cached binaries
//	cluster load [--node=N] TAR...  import images into every node, or into one
//	cluster node-up NODE            power a node on
//	cluster node-kill NODE...       cut the power of nodes, which loses their unsynced data
//	cluster node-cut NODE           disconnect a node from the network
//	cluster node-freeze NODE [NAME] suspend a node's processes, or only those named NAME
//	cluster node-resume NODE [NAME] undo node-cut and node-freeze, except for processes named NAME
//	cluster node-vm NODE KERNEL     reboot a node into a QEMU VM with cgroup v2
//	cluster api-down|api-up         stop or start the API server
//	cluster etcd-save|etcd-restore  back up or restore etcd
//	cluster exec NODE PROGRAM...    run a command in a node's namespaces
//	cluster env                     print KUBECONFIG and PATH for a shell
//
// A node is a process tree with its own PID, mount, network, UTS and IPC namespaces (node-init.sh).
// It runs Debian's containerd and runc, a kubelet and kube-proxy. The control plane runs on the
// host, outside the nodes. All traffic stays on a local bridge. See
// docs/develop/testing.md#the-test-cluster for usage.
//
// The following workarounds may look unnecessary, but are required:
//
//   - Nodes use the host's cgroup version, each with its own cgroupRoot. On v1, the kubelet needs
//     failCgroupV1 set to false, and nodes do not mount the unified hierarchy.
//   - Without CAP_SYS_RESOURCE, runc cannot give a sandbox its negative oom_score_adj, so
//     containerd runs with restrict_oom_score_adj.
//   - The kubelet requires certain values of host-wide sysctls. Files with those values are
//     bind-mounted over the sysctls.
//   - A new mount namespace inherits the host's mounts, which pins the FUSE mounts of other
//     processes. A node unmounts them first.
//   - The pod cgroups of a killed node are removed. Otherwise, the next kubelet spends 3 s on each.
//   - The API server is outside the pod network, so it calls webhooks at their pod IPs
//     (--enable-aggregator-routing).
//   - All Kubernetes components except the API server are one multi-call binary, which is linked
//     once instead of five times.
//   - The kubelet's image garbage collection is disabled. containerd 1.6 does not pin the pause
//     image, so the kubelet would remove it when the disk is nearly full.
//   - bash reads a script incrementally, so node-init.sh must not be rewritten while its node runs.
package main
