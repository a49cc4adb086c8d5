package main

import (
	"context"
	"fmt"
	"math"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

// applicationsGroup selects all applications in -only, and names the row of their geometric mean.
const applicationsGroup = "apps"

// prelude defines what the scripts of an application can use. $1 is a directory outside all sides, and
// $2 the size of the large file in MiB.
const prelude = `work=$1 mibs=$2
	flush() { sync -f . && sync .; } # the second call waits for a FUSE volume
	unpack() { tar xf "$work/tree.tar"; flush; }
	stream() { fio --name=j --filename=big --size=${mibs}m --rw=write --bs=${1}k --fallocate=none \
		--create_on_open=1 --fsync=$((16384 / $1)) --end_fsync=1 >/dev/null; }
	entries() { cat "$work/entries"; }
`

// application is a workload of programs with their default settings, in an empty directory.
type application struct {
	name, title, unit string
	before            string // a script that is not timed
	cold              bool   // whether all caches are dropped after it
	timed             string // a script that prints its number of operations
}

func applications() []workload {
	const redis = `redis-server --port 0 --unixsocket "$work/redis" --save '' --appendonly yes --appendfsync always >/dev/null &
			trap 'kill $!; wait' EXIT
			until redis-cli -s "$work/redis" ping >/dev/null 2>&1; do sleep 0.01; done
			n=0; end=$(($(date +%s) + 3))
			while [ $(date +%s) -lt $end ]; do
				redis-benchmark -s "$work/redis" -t set -n 2000 -c 32 -d 256 -r 100000 -q >/dev/null; n=$((n + 2000))
			done; echo $n`
	all := []workload{{name: "app-pgbench", extra: true, startsServer: true, prepare: pgInit(16), measure: warmPgBench,
		rows: []row{{metric: "tps", title: "pgbench, scale 16, 16 clients", unit: "1/s"}}}}
	for _, a := range []application{
		{"sqlite", "SQLite commits", "1/s", "sqlite3 db 'create table t(k integer primary key, v)'", false,
			"yes 'insert into t(v) values(randomblob(200));' | head -150 | sqlite3 -bail db; echo 150"},
		{"redis", "Redis, appendfsync always", "1/s", "", false, redis},
		{"untar", "unpack a source tree", "entries/s", "", false, "unpack; entries"},
		{"clone", "git clone", "entries/s", "", false, `git clone -q --no-hardlinks "$work/tree"; flush; entries`},
		{"readtree", "read the tree, cold", "entries/s", "unpack", true, "tar cf - tree | cat >/dev/null; entries"},
		{"remove", "remove the tree", "entries/s", "unpack", false, "rm -rf tree; flush; entries"},
		{"write16k", "write in 16 KiB pieces", "MiB/s", "", false, "stream 16; echo $mibs"},
		{"write1m", "write in 1 MiB pieces", "MiB/s", "", false, "stream 1024; echo $mibs"},
		{"readbig", "read a large file, cold", "MiB/s", "stream 1024", true, "cat big >/dev/null; echo $mibs"},
	} {
		all = append(all, workload{name: "app-" + a.name, extra: true, startsServer: true, prepare: prepareTree,
			measure: a.measure, rows: []row{{metric: "rate", title: a.title, unit: a.unit}}})
	}
	return all
}

// applicationInput returns the tree, as a directory in GOROOT, and the MiB of the large file. Both are
// smaller on emulated hardware.
func (cfg Config) applicationInput() (tree string, mibs int) {
	if cfg.emulates() {
		return "src/cmd/vendor", 96
	}
	return "src/cmd", 256
}

// prepareTree copies the tree into an archive and a Git repository, unless they exist.
func prepareTree(ctx context.Context, b *bench, _ side) error {
	tree, _ := b.cfg.applicationInput()
	return b.shell(ctx, `cd %s; [ ! -e entries ] || exit 0
		cp -rL "$(go env GOROOT)"/%s tree; chmod -R u+w tree; tar cf tree.tar tree; tar tf tree.tar | wc -l >entries
		cd tree; git init -q; git add -A; git -c user.name=bench -c user.email=bench@example.test commit -qm all; git gc -q`,
		b.dir, tree)
}

func (a application) measure(ctx context.Context, b *bench, s side) (sample, error) {
	_, mibs := b.cfg.applicationInput()
	run := func(script string) ([]byte, error) {
		return b.run(ctx, 10*time.Minute,
			exec.Command("sh", "-ec", `mkdir -p "$0"; cd "$0"; `+prelude+script, filepath.Join(s.dir, "app"), b.dir, strconv.Itoa(mibs)))
	}
	if _, err := run(a.before + "\nflush; sync; sleep 0.5"); err != nil {
		return nil, err
	}
	if a.cold {
		if err := b.dropCaches(ctx); err != nil {
			return nil, err
		} else if _, err := run("tar --version; cat --version"); err != nil { // loads the programs again
			return nil, err
		}
	}
	got, err := b.hardware.delayed(func() (sample, error) {
		start := time.Now()
		out, err := run(a.timed)
		if err != nil {
			return nil, err
		}
		operations, err := strconv.ParseFloat(strings.TrimSpace(string(out)), 64)
		return sample{"rate": operations / time.Since(start).Seconds()}, err
	})
	if err == nil {
		_, err = run("rm -rf ./*; flush")
	}
	return got, err
}

func warmPgBench(ctx context.Context, b *bench, s side) (got sample, _ error) {
	p, err := newPostgres(b, s)
	if err != nil {
		return nil, err
	}
	err = p.with(ctx, func() error {
		warm := p.command("psql", "-c", "select count(*), max(aid) from pgbench_accounts",
			"-c", "set enable_seqscan=off; select count(aid) from pgbench_accounts")
		if _, err = b.run(ctx, 5*time.Minute, warm); err == nil {
			got, err = b.hardware.delayed(func() (sample, error) { return p.pgbench(ctx, "-c", "16", "-M", "prepared") })
		}
		return err
	})
	return got, err
}

// expandGroups replaces applicationsGroup by the names of its workloads.
func expandGroups(only []string) (names []string) {
	for _, name := range only {
		if name != applicationsGroup {
			names = append(names, name)
			continue
		}
		for _, w := range applications() {
			names = append(names, w.name)
		}
	}
	return names
}

// addApplicationsMean adds a row with each side's geometric mean, relative to the baseline, if all
// applications have a result there.
func (r *Report) addApplicationsMean() {
	names := expandGroups([]string{applicationsGroup})
	rows := slices.DeleteFunc(slices.Clone(r.Rows), func(row Result) bool { return !slices.Contains(names, row.Workload) })
	if len(rows) < len(names) {
		return
	}
	mean := func(of func(Result) *float64) *float64 {
		product := 1.0
		for _, row := range rows {
			if of(row) == nil || row.Medians[0] == nil {
				return nil
			}
			product *= *of(row) / *row.Medians[0]
		}
		product = math.Pow(product, 1/float64(len(rows)))
		return &product
	}
	total := Result{Workload: applicationsGroup, Metric: "mean", Title: fmt.Sprintf("geometric mean of %d applications", len(rows)),
		Unit: "x", Also: map[string]*float64{}}
	for i := range total.Medians {
		total.Medians[i] = mean(func(row Result) *float64 { return row.Medians[i] })
	}
	for _, name := range r.Also {
		total.Also[name] = mean(func(row Result) *float64 { return row.Also[name] })
	}
	total.Ratio = total.Medians[1]
	r.Rows = append(r.Rows, total)
}
