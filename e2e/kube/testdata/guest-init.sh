#!/bin/bash
# The init process of the guest of TestLiveMigration. It rewrites one of its files at a time, and verifies
# all of them from the disk, until it reads a line from the console. After an error, the kernel panics.
set -euo pipefail
export PATH=/usr/sbin:/usr/bin:/sbin:/bin
mount -t proc proc /proc
echo "Debian $(</etc/debian_version)"
cd /var/tmp
sums=()
for ((pass = 1; ; pass++)); do
	file=$((pass % 8))
	sums[file]=$(head -c $((RANDOM * 8 + 1)) /dev/urandom | tee $file | md5sum | sed "s/-/$file/")
	sync
	echo 1 >/proc/sys/vm/drop_caches
	printf '%s\n' "${sums[@]}" | md5sum --check --quiet
	echo "verified $pass"
	! read -rt 0.01 || break
done
mount -o remount,ro /dev/vda2 /
echo "shut down"
sleep 1
echo b >/proc/sysrq-trigger
