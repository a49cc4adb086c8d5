package e2e

import (
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/e2e/internal/sharedload"
	"github.com/remora-storage/remora/internal/longtest"
)

// startShared starts the pods db-0, db-1 and db-2, which mount one claim with three replicas.
func startShared(t *testing.T, flags ...string) *instance {
	t.Helper()
	needRoot(t)
	i := start(t, filepath.Join(tempDir(t), "dev"), sharedClaim("{replicas: 3}"), flags...)
	i.inSync("db-0")
	return i
}

// sharedClaim returns the manifest of startShared, with the spec of its class.
func sharedClaim(class string) string {
	return `
apiVersion: remora.dev/v1alpha1
kind: VolumeClass
metadata: {name: default}
spec: ` + class + `
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: common}
spec: {storageClassName: remora-shared, accessModes: [ReadWriteMany], resources: {requests: {storage: 4Gi}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: db}
spec:
  replicas: 3
  template:
    spec:
      containers: [{name: app, image: app, volumeMounts: [{name: data, mountPath: /data}]}]
      volumes: [{name: data, persistentVolumeClaim: {claimName: common}}]
`
}

// inSharedPod prepares a script that runs in the mount of one of the pods of startShared. $N is the number
// of the pod.
func (i *instance) inSharedPod(n int, script string) *child {
	return i.program("", []string{fmt.Sprint("N=", n)}, "sh", "-ec", `cd "$0"; `+script, i.mount(fmt.Sprint("db-", n)))
}

// inAllSharedPods runs a script in the three pods at once.
func (i *instance) inAllSharedPods(script string) {
	var all []*child
	for n := range 3 {
		all = append(all, i.inSharedPod(n, script).start())
	}
	for _, c := range all {
		c.ok(5 * time.Minute)
	}
}

func TestShared(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	i := startShared(t)
	for _, step := range []struct {
		name string
		run  func(*instance)
	}{
		{"visibility", sharedVisibility}, {"caches", sharedCaches}, {"coherence", sharedCoherence},
		{"uses", sharedUses}, {"metadata", checkMetadata}, {"programs", sharedPrograms},
		{"write-behind", sharedWriteBehind}, {"faults", sharedFaults}, {"frozen reader", sharedFrozenReader},
		{"inherited appender", sharedInheritedAppender},
	} {
		t.Run(step.name, func(t *testing.T) { step.run(i.within(t)) })
	}
	i.inSync("db-0")
	refusal, _ := i.supervised.Command(time.Minute, "warm", "common", "--dir", i.dir)
	require.Contains(t, string(refusal), "has a remote mount")
	i.dev("fail-node", i.pod("db-1").Node).run(2 * time.Minute)
	require.Equal(t, "new!\n", i.inSharedPod(1, "cat file").run(time.Minute))
	i.stop()
	i.startAgain()
	require.Equal(t, "new!\n", i.inSharedPod(2, "cat file").run(time.Minute))
}

// sharedVisibility checks that an open sees what another pod has closed, whatever the kernel has cached,
// and that a file stays readable while another pod deletes it.
func sharedVisibility(i *instance) {
	for n, content := range []string{"old", "new", "new!"} {
		i.inSharedPod(n, "echo '"+content+"' >file").run(time.Minute)
		for reader := range 3 {
			require.Equal(i.t, content+"\n", i.inSharedPod(reader, "cat file").run(time.Minute))
		}
	}
	i.inSharedPod(0, "seq 100000 >deleted").run(time.Minute)
	reader := i.inSharedPod(1, "exec 3<deleted; echo open; read go; tail -n 1 <&3").dialog()
	reader.expect("open")
	i.inSharedPod(2, "rm deleted; sleep 1").run(time.Minute)
	reader.send("")
	reader.expect("100000")
}

// sharedCaches checks the cases in which one kernel's caches could hide or undo what another pod does.
func sharedCaches(i *instance) {
	t, in := i.t, func(n int, name string) string { return filepath.Join(i.mount(fmt.Sprint("db-", n)), name) }
	i.inSharedPod(0, "head -c 4096 /dev/zero >mapped").run(time.Minute)
	for n := range 3 { // one pod at a time can map it
		i.worker("", "share-map", in(n, "mapped")).run(time.Minute)
	}
	require.Equal(t, "150", strings.TrimSpace(i.inSharedPod(1, "od -An -tu1 -N1 mapped").run(time.Minute)), "stores under a lock")

	i.inSharedPod(0, "mkdir -p tree/a/b tree/c; touch tree/a/b/file").run(time.Minute)
	inRemoved := i.inSharedPod(1, "cd tree/a/b; echo there; read go; rm -f file; echo removed").dialog()
	inRemoved.expect("there")
	i.inSharedPod(2, "rm -r tree").run(time.Minute)
	inRemoved.send("")
	inRemoved.expect("removed")

	i.inSharedPod(0, "echo old >stamped").run(time.Minute)
	reader := i.worker("", "share-follow", in(1, "stamped")).dialog()
	reader.expect("old")
	i.inSharedPod(0, "touch -r stamped stamp; printf new | dd of=stamped conv=notrunc status=none; touch -r stamp stamped").run(time.Minute)
	reader.expect("new")
}

// sharedPrograms pushes to one git repository, and writes to one SQLite database, from three pods.
func sharedPrograms(i *instance) {
	i.inSharedPod(0, `git init -q --bare -b main bare; sqlite3 db 'create table t(pod, n); insert into t values (-1, 0)'`).run(time.Minute)
	i.inAllSharedPods(`
		for n in $(seq 10); do
			sqlite3 -cmd '.timeout 120000' db "begin immediate; insert into t select $N, max(n)+1 from t; commit"
		done
		git init -q -b main work$N; cd work$N; git config user.name pod; git config user.email pod@example.com
		echo $N >$N; git add $N; git commit -qm $N
		until git push -q ../bare main 2>/dev/null; do git pull -q --rebase ../bare main || sleep 0.1; done`)
	require.Equal(i.t, "ok\n31|30\n0\n1\n2\n", i.inSharedPod(1, `sqlite3 db 'pragma integrity_check; select count(distinct n), max(n) from t'
		git -C bare fsck --no-dangling --no-progress; git -C bare ls-tree --name-only main`).run(time.Minute))
}

// sharedFaults runs package sharedload while each sidecar is killed, which includes the owner, and while
// one is frozen.
func sharedFaults(i *instance) {
	var writers []*child
	for n := range 3 {
		writers = append(writers, i.worker("", "share", i.mount(fmt.Sprint("db-", n)), "write", strconv.Itoa(n)).start())
	}
	for n, w := range writers {
		before, _ := sharedload.Progress(w.out.String())
		require.Eventually(i.t, func() bool { now, _ := sharedload.Progress(w.out.String()); return now > before },
			time.Minute, 50*time.Millisecond, w.out.String())
		i.killSidecar(fmt.Sprint("db-", n))
	}
	i.inSharedPod(0, "touch stop").run(time.Minute)
	var want []string
	for n, w := range writers {
		rounds, _ := sharedload.Progress(w.ok(time.Minute))
		want = append(want, fmt.Sprintf("%d=%d", n, rounds))
	}
	require.ElementsMatch(i.t, want, strings.Fields(i.worker("", "share", i.mount("db-1"), "check", "0").run(time.Minute)))

	i.inSync("db-0")
	frozen := i.pod("db-2")
	i.signal(frozen, syscall.SIGSTOP)
	defer i.signal(frozen, syscall.SIGCONT)
	i.inSharedPod(0, "rm -r work2; echo written >beside").run(time.Minute)
	require.Equal(i.t, "written\n", i.inSharedPod(1, "cat beside").run(time.Minute))
}

// TestConformanceRemote runs the checks of e2e/conformance on a remote mount.
func TestConformanceRemote(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	t.Log(lastLine(conformanceWorker(startShared(t)).run(10 * time.Minute)))
}
