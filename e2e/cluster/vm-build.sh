#!/bin/bash
# Usage: vm-build.sh STATE NODE KERNEL CLUSTER_BINARY
#
# This script writes the kernel, initramfs and disk of a node's VM (vm.go) into its own directory.
set -euo pipefail
state=$1 name=$2 kernel=$3 cluster=$4
cd "$(dirname "$0")"
cp "$kernel"/boot/vmlinuz-* vmlinuz
version=$(basename "$kernel"/lib/modules/*)

# The initramfs mounts the disk, and the host's /usr on it.
mkdir -p early/{dev,root}
cp "$(command -v busybox)" early/
modprobe -d "$kernel" -S "$version" --show-depends -a virtio_pci virtio_blk ext4 9pnet_virtio 9p |
	awk '$1 == "insmod" && !seen[$2]++ {print $2}' | while read -r module; do
	xz -dcf "$module" >"early/$(basename "$module" .xz)"
	basename "$module" .xz
done >early/modules
cat >early/init <<'END'
#!/busybox sh
while read -r module; do /busybox insmod "/$module"; done </modules
set -e
/busybox mount -t devtmpfs devtmpfs /dev
/busybox mount -t ext4 -o noinit_itable /dev/vda /root
/busybox mount -t 9p -o ro,trans=virtio,msize=512000,cache=loose usr /root/usr
exec /busybox switch_root /root /vm-init.sh
END
chmod +x early/init
(cd early && find . | cpio --quiet -o -H newc) >initramfs

# The disk has the cluster's state at the same path as the host.
mkdir -p root/{dev,etc,kernel,proc,run,sys,tmp,usr,var} "root$state"/{bin,log,nodes,run}
chmod 1777 root/tmp
ln -s usr/{bin,sbin,lib,lib64} root/
ln -s /run root/var/run
cp -a /etc/{alternatives,ld.so.cache,passwd,group,os-release} root/etc/
echo '127.0.0.1 localhost' >root/etc/hosts
: >root/etc/resolv.conf
tr -d - </proc/sys/kernel/random/uuid >root/etc/machine-id
cp vm-init.sh root/
cp "$cluster" root/cluster
cp -a "$state"/bin/{kube,kubelet,kube-proxy} "root$state/bin/"
cp -al "$state"/{pki,images} "root$state/"
mkdir "root$state/nodes/$name"
find "$state/nodes/$name" -mindepth 1 -maxdepth 1 ! -name 'disk*' -exec cp -alt "root$state/nodes/$name" {} +
cp -a "$state/nodes/$name/disk" "root$state/nodes/$name/"
find root -type s -delete # the kubelet would keep dialing the sockets of dead plugins
truncate -s 64G disk
mkfs.ext4 -q -E lazy_itable_init=1,lazy_journal_init=1 -d root disk
rm -rf early root
