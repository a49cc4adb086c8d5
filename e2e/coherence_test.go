package e2e

import (
	"fmt"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/stretchr/testify/require"
)

// acrossMounts runs workers on a new directory, as all pods of startShared see it.
func (i *instance) acrossMounts(dir string, workers ...string) {
	i.inSharedPod(0, "mkdir "+dir).run(time.Minute)
	var mounts []string
	for n := range 3 {
		mounts = append(mounts, filepath.Join(i.mount(fmt.Sprint("db-", n)), dir))
	}
	for _, worker := range workers {
		i.worker("", worker, mounts...).run(3 * time.Minute)
	}
}

func (i *instance) sharedMetric(pod int, name string) float64 {
	return metrics(i.t, filepath.Join(i.dir, "run", fmt.Sprint("db-", pod), "sidecar.sock"))["remora_shared_"+name]
}

// sharedCoherence checks that lookups, listings and opens are current, and that repeating them needs no request.
func sharedCoherence(i *instance) {
	i.acrossMounts("coherent", "share-changes", "share-rename", "share-create", "share-append", "share-privileged")

	i.inSharedPod(0, "mkdir -p walked/a/b; cd walked; ln -s a link; for n in $(seq 40); do echo $n >a/b/$n; done; setfacl -m u:7:rx a").run(time.Minute)
	const walk = "cd walked; cat */b/* >/dev/null; ls -lR link/ >/dev/null; getfacl a >/dev/null; ! stat a/missing 2>/dev/null"
	// The directories have just changed, and the sidecar asks for the volume's usage now and then.
	for began, requests := time.Now(), 1.0; requests > 0; {
		require.Less(i.t, time.Since(began), time.Minute, "a repeated walk makes %v requests", requests)
		before := i.sharedMetric(1, "requests_total")
		i.inSharedPod(1, walk).run(time.Minute)
		requests = i.sharedMetric(1, "requests_total") - before
	}
	require.Greater(i.t, i.sharedMetric(1, "cache_hits_total"), 40.0)

	// The kernel would keep the attributes of the working directory for a second.
	watcher := i.inSharedPod(1, `cd walked; while read go; do stat -c %a .; done`).dialog()
	defer watcher.kill()
	for _, mode := range []string{"750", "711", "755"} {
		i.inSharedPod(0, "chmod "+mode+" walked; sleep 0.3").run(time.Minute)
		watcher.send("")
		watcher.expect(mode)
	}
}

// sharedFrozenReader freezes the sidecar of a pod that uses its cache. The others must continue, and that
// pod must not see the old state afterward. The owner's trace must name it.
func sharedFrozenReader(i *instance) {
	owner := 0
	for i.pod(fmt.Sprint("db-", owner)).Node != i.sharedOwnerNode() {
		owner++
	}
	n := (owner + 1) % 3
	frozen := i.pod(fmt.Sprint("db-", n))
	i.inSharedPod(owner, "echo old >watched").run(time.Minute)
	before := i.sharedMetric(n, "cache_hits_total")
	reader := i.inSharedPod(n, `until [ "$(cat watched)" = new ]; do sleep 0.05; done`).start()
	require.Eventually(i.t, func() bool { return i.sharedMetric(n, "cache_hits_total") > before+20 }, time.Minute, 50*time.Millisecond)
	i.signal(frozen, syscall.SIGSTOP)
	defer i.signal(frozen, syscall.SIGCONT)
	began := time.Now()
	i.inSharedPod(owner, "echo new >staged; mv staged watched").run(time.Minute)
	took := time.Since(began)
	i.t.Log("the change took", took)
	i.signal(frozen, syscall.SIGCONT)
	require.Equal(i.t, "new", strings.TrimSpace(i.inSharedPod(n, "cat watched").run(time.Minute)))
	reader.ok(time.Minute)
	require.Positive(i.t, i.sharedMetric(owner, "recalls_total"))
	if took > time.Second && i.sharedMetric(owner, "expired_leases_total") > 0 { // a starved reader may have had no lease
		traces, _ := i.supervised.Command(time.Minute, "trace", "--once", "--dir", i.dir)
		require.Regexp(i.t, fmt.Sprint("recall .*pod=db-", n), string(traces))
	}
}

// sharedInheritedAppender checks that a write is one request, also to a file that an earlier sidecar has opened.
func sharedInheritedAppender(i *instance) {
	const writes = 100
	appender := i.inSharedPod(1, fmt.Sprintf(`exec 3>>appended; cd /; echo open; read go; echo first >&3; echo resumed; read go
		for n in $(seq %d); do echo $n >&3; done`, writes)).dialog()
	appender.expect("open")
	i.killSidecar("db-1")
	appender.send("")
	appender.expect("resumed")
	before := i.sharedMetric(1, "requests_total")
	appender.send("")
	appender.ok(time.Minute)
	require.InDelta(i.t, writes, i.sharedMetric(1, "requests_total")-before, writes/2)
}
