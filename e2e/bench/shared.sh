#!/usr/bin/env bash
# Installs and starts the file systems that `bench shared` compares with Remora:
#     shared.sh install SYSTEM|TREE        installs missing Debian packages
#     shared.sh copy TREE DIR              creates DIR/TREE, which the repeated workloads read
#     shared.sh start gluster|ceph DIR     keeps three replicas in DIR and mounts DIR/client-{0,1,2}
# Only bench runs `start`, inside its namespaces (see namespace.go). The daemons exit with the PID
# namespace. Both systems keep their default tuning, except where a comment explains a setting.
set -euo pipefail
action=$1 system=$2 dir=${3:-}

# A documentation address (RFC 5737) on the loopback device. GlusterFS rejects bricks on 127.0.0.1.
address=192.0.2.1

install() {
	local package missing=() apt=(apt-get -q -y -o DPkg::Lock::Timeout=300)
	for package in "$@"; do
		[[ $(dpkg-query -W -f '${db:Status-Status}' "$package" 2>/dev/null) == installed ]] || missing+=("$package")
	done
	((${#missing[@]})) || return 0
	"${apt[@]}" update
	DEBIAN_FRONTEND=noninteractive "${apt[@]}" install --no-install-recommends "${missing[@]}"
}

# retry runs a command until it succeeds. bench limits the run time of the whole script.
retry() { until "$@"; do sleep 0.5; done; }

start_gluster() {
	# GlusterFS has these paths compiled in. The bind mounts exist only in the mount namespace.
	local path i
	for path in /var/lib/glusterd /var/run/gluster /var/log/glusterfs; do
		mkdir -p "$path" "$dir$path"
		mount --bind "$dir$path" "$path"
	done
	local socket=/var/run/gluster/glusterd.socket
	local cli=(gluster --mode=script --glusterd-sock="$socket")
	glusterd --xlator-option "management.glusterd-sockfile=$socket"
	retry "${cli[@]}" volume list
	"${cli[@]}" volume create bench replica 3 "$address:$dir"/brick-{0,1,2} force
	"${cli[@]}" volume start bench
	bricks_online() { [[ $("${cli[@]}" volume status bench detail | grep -c '^Online *: Y') == 3 ]]; }
	retry bricks_online
	for i in 0 1 2; do
		glusterfs --volfile-server="$address" --volfile-id=bench "$dir/client-$i"
	done
}

configure_ceph() {
	cat >"$CEPH_CONF" <<-END
		[global]
		fsid = $(</proc/sys/kernel/random/uuid)
		mon host = $address
		public addr = $address
		keyring = $dir/keyring
		run dir = $dir
		crash dir = $dir
		admin socket = $dir/\$name.\$pid.asok
		log file = $dir/\$name.log
		mon cluster log file = $dir/cluster.log
		mon data = $dir/\$name
		mgr data = $dir/\$name
		mds data = $dir/\$name
		osd data = $dir/\$name
		# The autoscaler would move data during the measurements.
		osd pool default pg autoscale mode = off
		[osd]
		# Each OSD is a sparse file and counts as a host, so the default rule places three replicas.
		bluestore block size = 20G
		crush location = root=default host=node-\$id
	END
	key() { ceph-authtool "$dir/keyring" --gen-key --name "$@"; }
	key mon. --create-keyring --cap mon 'allow *'
	key client.admin --cap mon 'allow *' --cap osd 'allow *' --cap mds 'allow *' --cap mgr 'allow *'
	key mgr.a --cap mon 'allow profile mgr' --cap osd 'allow *' --cap mds 'allow *'
	key mds.a --cap mon 'allow profile mds' --cap mgr 'allow profile mds' --cap osd 'allow *' --cap mds 'allow *'
	local i
	for i in 0 1 2; do
		key "osd.$i" --cap mon 'allow profile osd' --cap mgr 'allow profile osd' --cap osd 'allow *'
	done
}

start_osd() {
	ceph-osd --id "$1" --mkfs --osd-uuid "$2"
	ceph-osd --id "$1"
}

# ceph_clean succeeds if all placement groups of both pools have their three replicas.
ceph_clean() {
	local pool
	for pool in metadata data; do
		[[ $(ceph pg ls-by-pool "$pool" | grep -cE 'active\+clean .*\[[0-2],[0-2],[0-2]\]') == 32 ]] || return 1
	done
}

start_ceph() {
	export CEPH_CONF=$dir/ceph.conf
	configure_ceph
	mkdir "$dir"/{mon.a,mgr.a,mds.a,osd.{0,1,2}}
	ceph-mon --id a --mkfs
	ceph-mon --id a
	ceph-mgr --id a
	local i uuid job starting=()
	for i in 0 1 2; do
		uuid=$(</proc/sys/kernel/random/uuid)
		ceph osd create "$uuid" "$i"
		start_osd "$i" "$uuid" &
		starting+=($!)
	done
	for job in "${starting[@]}"; do wait "$job"; done
	ceph osd pool create metadata 32
	ceph osd pool create data 32
	ceph fs new bench metadata data
	ceph-mds --id a
	retry ceph_clean
	for i in 0 1 2; do
		ceph-fuse "$dir/client-$i"
	done
}

# make_files creates 3,000 files of about 1 KiB in 30 subdirectories of a directory.
make_files() {
	local d f
	for d in {0..29}; do
		mkdir -p "$1/d$d"
		for f in {0..99}; do printf '%s %1000s\n' "$d" "$f" >"$1/d$d/f$f"; done
	done
}

make_repository() {
	make_files .
	git init -q . && git add . && git -c user.name=bench -c user.email=bench@example.com commit -qm files && git gc -q
}

# make_wiki gathers what Debian spreads over three directories, without the translations.
make_wiki() {
	cp -rL /usr/share/dokuwiki/* /var/lib/dokuwiki/data .
	cp -rL /etc/dokuwiki conf
	rm inc/preload.php
	find . -path '*/lang/*' -type d ! -name en -prune -exec rm -r {} +
	echo '<?php $conf["savedir"] = "./data"; $conf["updatecheck"] = 0; $conf["useacl"] = 0;' >conf/local.php
}

# copy builds a tree on the local disk, and copies it.
copy() {
	local source
	source=$(mktemp -d)
	chmod 755 "$source"
	(cd "$source" && "$@")
	cp -a "$source" "$dir/$system"
	rm -r "$source"
}

case "$action $system" in
"install repository" | "install deep") install git ;;
"install python") install python3-sympy ;;
"install wiki") install php-cli php-xml dokuwiki ;;
"copy repository") copy make_repository ;;
"copy deep") copy make_files 2/3/4/5/6/7/8/9 ;;
"copy python") copy cp -a /usr/lib/python3/dist-packages/{sympy,mpmath} . ;;
"copy wiki") copy make_wiki ;;
"install gluster") install iproute2 glusterfs-server glusterfs-client ;;
"install ceph") install iproute2 ceph-mon ceph-mgr ceph-osd ceph-mds ceph-fuse ;;
"start gluster" | "start ceph")
	[[ $(tr '\0' ' ' </proc/1/cmdline) == *' shared -isolated '* ]] ||
		{ echo "shared.sh: start is internal to bench; run: make bench-shared" >&2; exit 2; }
	mkdir -p "$dir"/client-{0,1,2}
	# The daemons must not inherit the pipes of bench, which waits until the pipes are closed.
	exec >"$dir/start.log" 2>&1 </dev/null
	ip address replace "$address/32" dev lo
	"start_$system"
	;;
*) echo "usage: shared.sh install gluster|ceph|repository|deep|python|wiki" >&2; exit 2 ;;
esac
