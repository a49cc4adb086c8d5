#!/usr/bin/env bash
# Compares Remora snapshots with restic. Each backs up the same PostgreSQL data directory to the same
# bucket, one after the other.
#     make bench-tiering SCALE=45
# restic reads a plain directory, and Remora an encrypted one-replica volume. CPU time covers the
# command and the sidecar, but not the S3 server. All data is in one directory under /var/tmp, which
# the script removes on exit.
set -euo pipefail
cd "$(dirname "$0")/../.."
export LC_ALL=C
if (($# == 0)); then
	[[ ${SCALE:=45} =~ ^[1-9][0-9]*$ ]] || { echo "SCALE=$SCALE: want a pgbench scale factor, such as 45" >&2; exit 2; }
	dir=$(mktemp -d /var/tmp/remora-tiering-XXXXXX)
	trap 'rm -rf --one-file-system "$dir"' EXIT
	chmod 755 "$dir"
	bin/with-bucket "$dir/bucket" e2e/bench/tiering.sh "$dir" BUCKET "$SCALE"
	exit
fi
dir=$1 url=$2 scale=$3
plain=$dir/plain/pg volume=$dir/dev/pods/bench-0/data/pg dev='' sidecar=''
programs=$(printf '%s\n' /usr/lib/postgresql/*/bin | sort -V | tail -n 1)
export RESTIC_REPOSITORY=s3:$url/restic RESTIC_PASSWORD=bench RESTIC_CACHE_DIR=$dir/cache

pg() { (cd / && runuser -u postgres -- "$programs/$1" "${@:2}") >>"$dir/log" 2>&1; }

down() { [[ -z $dev ]] || { kill "$dev" && wait "$dev"; }; dev=''; }

end() {
	(($? == 0)) || tail "$dir/log" >&2
	[[ ! -e $plain/postmaster.pid ]] || pg pg_ctl -D "$plain" -m immediate stop
	down
}
trap end EXIT

# up DIR restarts remora dev in DIR and waits until the volume is mounted.
up() {
	down
	bin/remora dev --dir "$1" --bucket "$url/remora" -f e2e/bench/volume.yaml >>"$dir/log" 2>&1 &
	dev=$!
	until grep -q " $1/pods/bench-0/data " /proc/self/mounts; do kill -0 "$dev"; sleep 0.2; done
	timeout 300 sync "$1/pods/bench-0/data"
	sidecar=$(bin/remora status --dir "$1" -o json | tr -d ' \n' | grep -oP '"name":"bench-0".*?"pid":\K\d+')
}

ticks() { awk '{print $14 + $15}' "/proc/$sidecar/stat"; }
stored() { find "$dir/bucket/objects" -type f -printf '%s\n' | awk '{n += $1} END {printf "%.0f", n}'; }
memory() { awk -v key="$1:" '$1 == key {print int($2 / 1024)}' "/proc/$sidecar/status"; }

# measure COMMAND... prints the command's wall time and CPU time in seconds, and the bucket's growth
# in MB.
measure() {
	local bytes before took TIMEFORMAT='%R %U %S'
	bytes=$(stored) before=$(ticks)
	took=$({ time "$@" >>"$dir/log" 2>&1; } 2>&1) || return
	[[ $1 != restic ]] || before=$(ticks)
	awk '{print $1, $2 + $3 + $4 / 100, $5 / 1e6}' <<<"$took $(($(ticks) - before)) $(($(stored) - bytes))"
}

# row TITLE REMORA RESTIC prints a table row from two outputs of measure.
row() {
	awk -v title="$1" '{
		printf "%-28s", title
		for (i = 1; i <= 3; i++)
			printf "  %7.2f %7.2f %5s", $i, $(i + 3), ($(i + 3) < 0.005 ? "-" : sprintf("%.2f", $i / $(i + 3)))
		print ""
	}' <<<"$2 $3"
}

# both TITLE takes a snapshot with Remora and with restic, and prints the table row.
both() {
	ours=$(measure bin/remora snapshot create data-bench-0 --dir "$dir/dev")
	theirs=$(measure restic backup "$plain")
	row "$1" "$ours" "$theirs"
}

# change DIR overwrites 16 bytes in 1% of the table and index pages, and prints the changed pages.
change() {
	find "$1/base" -type f | sort | perl -ne 'BEGIN { srand 1 } chomp; open my $f, "+<", $_ or die $!;
		for my $n (0 .. (-s $f) / 8192 - 1) {
			next if rand() >= 0.01;
			sysseek $f, $n * 8192, 0; sysread $f, my $page, 8192;
			substr($page, rand 8176, 16) = pack "C*", map { rand 256 } 1 .. 16;
			sysseek $f, $n * 8192, 0; syswrite $f, $page or die $!;
			print $page;
		}'
}

install -d -o postgres "$dir/plain"
pg initdb -D "$plain" --data-checksums --no-sync
pg pg_ctl -D "$plain" -o "-c listen_addresses= -k $dir/plain -c fsync=off" start
pg pgbench -h "$dir/plain" -i -q -s "$scale"
pg pg_ctl -D "$plain" -t 600 stop
up "$dir/dev"
cp -a "$plain" "$volume"
up "$dir/dev" # restart, so that the sidecar has no background work left
restic init >>"$dir/log"

echo "$(du -sb "$plain" | cut -f1) bytes in $(find "$plain" -type f | wc -l) files; $(restic version)"
printf '%-28s  %21s  %21s  %21s\n' '' 'wall, s' 'processor, s' 'sent, MB'
printf '%-28s%s\n' '' "$(printf '   Remora  restic ratio%.0s' 1 2 3)"
rest=$(memory VmRSS)
echo 5 >"/proc/$sidecar/clear_refs" # reset the peak RSS, which so far reflects startup
both 'first snapshot'
peak=$(memory VmHWM) objects=$(find "$dir/bucket/objects/volumes/remora" -type f | wc -l)
both 'nothing changed'
changed=$(change "$plain" | zstd -1 | wc -c)
change "$volume" >/dev/null
both '1 % of pages changed'
up "$dir/dev"
both 'nothing changed, new sidecar'
sync -f "$dir"
ours=$(measure bin/remora restore data-bench-0 --to data-bench-0 --dir "$dir/new" --bucket "$url/remora" \
	--key "$dir/dev/keys/default/data-bench-0.key")
theirs=$(measure restic restore latest --target "$dir/restored")
row 'restore' "$ours" "$theirs"
synced=$(measure sync -f "$dir/restored") # Remora's restore already includes a sync
row 'restore, including sync' "$ours" "$(awk '{print $1 + $4, $2 + $5, $3}' <<<"$theirs $synced")"
ours=$(measure bin/remora bucket verify data-bench-0 --dir "$dir/dev")
theirs=$(measure restic check --read-data)
row 'verify' "$ours" "$theirs"
echo "The changed pages are $changed bytes after zstd -1."
echo "The first snapshot created $objects objects; the sidecar's RSS grew from $rest to $peak MiB."
up "$dir/new"
diff -r "$plain" "$dir/new/pods/bench-0/data/pg"
echo 'The restored volume matches the source directory.'
