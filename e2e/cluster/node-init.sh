#!/bin/bash
# Usage: node-init.sh STATE NODE ADDRESS PODS CGROUP
#
# This script is PID 1 of a test node and runs in the node's namespaces (node.go). It sets up the
# node's mounts, then starts containerd, the kubelet and kube-proxy. Killing it kills the node.
# The variables in capitals, except SLOWDOWN, come from nodeEnvironment in variants.go.
set -eu
trap 'echo "node-init.sh: line $LINENO: status $?"' ERR
state=$1 name=$2 address=$3 pods=$4 cgroup=$5
mine=$state/nodes/$name pki=$state/pki
slowdown=${SLOWDOWN:-1} # stretches the kubelet's intervals on an emulated CPU
hostname "$name"

# --- mounts ---------------------------------------------------------------------------------------------------------------

# A new mount namespace inherits all mounts of the host. Unmount them, because they would pin the
# FUSE mounts and loop devices of other processes. Keep those with the node's binaries and disk.
awk '$2 !~ /^\/($|usr$|proc|sys|dev|run)/ {print $2}' /proc/mounts | tac | while read -r m; do
	printf -v m '%b' "$m"
	[[ $state/ == "$m"/* || $m == "$mine"/* ]] || umount -l "$m" || true # the mount may already be gone
done
mount -t proc proc /proc
# Mount the host's cgroups in a /sys that belongs to this network namespace.
if [[ -e /sys/fs/cgroup/cgroup.controllers ]]; then
	# Options such as nsdelegate are host-wide, and a mount without them would turn them off.
	options=$(findmnt -no FS-OPTIONS /sys/fs/cgroup | tail -n 1)
	mount -t sysfs sysfs /sys
	mount -t cgroup2 -o "$options" cgroup2 /sys/fs/cgroup
else
	# Omit "unified", which would make the kubelet assume cgroup v2.
	mount -t sysfs sysfs /sys
	mount -t tmpfs -o mode=755 tmpfs /sys/fs/cgroup
	for c in cpu cpuacct cpuset memory devices freezer blkio pids; do
		mkdir /sys/fs/cgroup/$c && mount -t cgroup -o $c cgroup /sys/fs/cgroup/$c
	done
	mkdir /sys/fs/cgroup/systemd && mount -t cgroup -o none,name=systemd cgroup /sys/fs/cgroup/systemd
fi
mount -t tmpfs -o mode=755 tmpfs /run
mkdir -p /run/lock /run/netns /run/xtables
[[ -L /var/run ]] || mount --bind /run /var/run
# Bind-mount per-node directories at the standard paths.
bind() { mkdir -p "$2" && mount --bind "$mine/$1" "$2"; }
bind kubelet /var/lib/kubelet
bind containerd /var/lib/containerd
bind cni /var/lib/cni
bind cni-config /etc/cni/net.d
bind pods /var/log/pods
bind containers /var/log/containers
bind disk/remora /var/lib/remora
bind disk/plugin /var/lib/kubelet/plugins/remora.dev
# The kubelet requires these sysctl values, but the settings are host-wide. Bind-mount files with
# the expected values over them instead of changing the host.
mkdir /run/shown
for s in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 kernel/keys/root_maxkeys=1000000 \
	kernel/keys/root_maxbytes=25000000; do
	f=/run/shown/${s//\//_}
	echo "${s#*=}" >"$f" && mount --bind "$f" "/proc/sys/${s%=*}"
done
# Pods with Bidirectional mount propagation need this. Mounts still do not propagate to the host.
mount --make-rshared /
: >/run/resolv.conf
# Disable DNS, so that a missing image is never pulled from an external registry.
mount --bind /run/resolv.conf "$(readlink -f /etc/resolv.conf)"

# --- containerd -----------------------------------------------------------------------------------------------------------

portmap=', {"type": "portmap", "capabilities": {"portMappings": true}}'
((slowdown == 1)) || portmap= # it runs iptables many times for each pod
cat >/etc/cni/net.d/10-remora.conflist <<END
{"cniVersion": "1.0.0", "name": "remora", "plugins": [
 {"type": "bridge", "bridge": "cni0", "isGateway": true, "ipMasq": false, "hairpinMode": true,
  "ipam": {"type": "host-local", "ranges": [[{"subnet": "$pods"}]], "routes": [{"dst": "$DEFAULT_ROUTE"}]}}$portmap]}
END
# restrict_oom_score_adj is set because, without CAP_SYS_RESOURCE, a pod sandbox cannot be given its
# negative OOM score adjustment.
cat >/run/containerd.toml <<END
version = 2
root = "/var/lib/containerd"
state = "/run/containerd"
disabled_plugins = ["io.containerd.snapshotter.v1.btrfs", "io.containerd.snapshotter.v1.zfs",
  "io.containerd.snapshotter.v1.devmapper", "io.containerd.snapshotter.v1.aufs",
  "io.containerd.internal.v1.tracing", "io.containerd.tracing.processor.v1.otlp"]
[grpc]
  address = "/run/containerd/containerd.sock"
[plugins."io.containerd.grpc.v1.cri"]
  sandbox_image = "remora.test/pause:1"
  restrict_oom_score_adj = true
  [plugins."io.containerd.grpc.v1.cri".containerd]
    snapshotter = "overlayfs"
    default_runtime_name = "runc"
    [plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
      runtime_type = "io.containerd.runc.v2"
      [plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc.options]
        SystemdCgroup = false
  [plugins."io.containerd.grpc.v1.cri".cni]
    bin_dir = "/usr/lib/cni"
    conf_dir = "/etc/cni/net.d"
[plugins."io.containerd.internal.v1.opt"]
  path = "/var/lib/containerd/opt"
END
# The strict cluster's registry has a certificate from the cluster's CA.
SSL_CERT_FILE=$pki/ca.crt containerd --config /run/containerd.toml >>"$state/log/$name-containerd.log" 2>&1 &
for _ in {1..600}; do ctr version >/dev/null 2>&1 && break || sleep 0.1; done
for tar in "$state"/images/*.tar; do
	mark=$mine/imported-$(basename "$tar")-$(stat -c %Y-%s "$tar")
	[[ -e $mark ]] || { ctr -n k8s.io images import "$tar" && touch "$mark"; }
done

# --- kubelet, kube-proxy --------------------------------------------------------------------------------------------------

cat >/run/kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
address: "$address"
authentication: {anonymous: {enabled: false}, webhook: {enabled: true}, x509: {clientCAFile: $pki/ca.crt}}
authorization: {mode: Webhook}
tlsCertFile: $pki/kubelet-$name.crt
tlsPrivateKeyFile: $pki/kubelet-$name.key
resolvConf: /run/resolv.conf
clusterDNS: ["$DNS"] # no DNS server runs, but without an address every pod gets a warning
clusterDomain: cluster.local
containerRuntimeEndpoint: unix:///run/containerd/containerd.sock
cgroupDriver: cgroupfs
cgroupRoot: /$cgroup
failCgroupV1: false
enforceNodeAllocatable: []
failSwapOn: false
healthzBindAddress: 127.0.0.1
readOnlyPort: 0
maxPods: 220
registerWithTaints: [$TAINTS]
nodeStatusUpdateFrequency: $((4 * slowdown))s
nodeLeaseDurationSeconds: $((8 * slowdown))
syncFrequency: 10s
volumeStatsAggPeriod: $((10 * slowdown))s
# The nodes share the host's disk, so unrelated disk usage must not evict pods. A threshold of 100
# disables image garbage collection, because there is no registry to pull images from again.
evictionHard: {memory.available: 100Mi, nodefs.available: 50Mi, imagefs.available: 50Mi, nodefs.inodesFree: 0.1%}
imageGCHighThresholdPercent: 100
imageGCLowThresholdPercent: 99
END
"$KUBELET" --config=/run/kubelet.yaml --kubeconfig="$pki/kubelet-$name.kubeconfig" --hostname-override="$name" \
	--node-ip="$address" --root-dir=/var/lib/kubelet --housekeeping-interval=$((10 * slowdown))s \
	--v=2 >>"$state/log/$name-kubelet.log" 2>&1 &
# The zero values keep kube-proxy from changing the host's conntrack settings.
cat >/run/kube-proxy.yaml <<END
apiVersion: kubeproxy.config.k8s.io/v1alpha1
kind: KubeProxyConfiguration
mode: $PROXY_MODE
hostnameOverride: $name
healthzBindAddress: 127.0.0.1:10256
metricsBindAddress: 127.0.0.1:10249
clusterCIDR: "$POD_RANGE"
clientConnection: {kubeconfig: $pki/kube-proxy.kubeconfig}
conntrack: {maxPerCore: 0, min: 0, tcpEstablishedTimeout: 0s, tcpCloseWaitTimeout: 0s}
END
"$KUBE_PROXY" --config=/run/kube-proxy.yaml --v=1 >>"$state/log/$name-kube-proxy.log" 2>&1 &

while :; do # reap children forever, because the node dies if PID 1 exits
	wait -n || echo "a process of node $name exited with status $?"
	sleep 1
done
