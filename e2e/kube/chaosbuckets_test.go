//go:build kube

package kube

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// This file holds the chaos test's actions that change where a snapshot is, or whose it is.

// prefixOf returns the part of the server's bucket that a class uses. Standbys cannot change theirs.
func (c *chaos) prefixOf(standby bool) string {
	return either(standby, "standby", fmt.Sprint("place-", c.place))
}

// changeBucket moves the classes to one of two other buckets, which may have an outdated copy. The previous
// one then refuses all requests.
func (c *chaos) changeBucket(_ *workload, random *rand.Rand) {
	c.place = (c.place + 1 + random.IntN(2)) % 3
	c.bucket.intercept.Store(nil)
	classes := []string{c.volumeClass(false), c.volumeClass(true), c.remoteClass()}
	for _, class := range classes {
		c.must("patch", "volumeclass", class, "--type=merge", "-p",
			fmt.Sprintf(`{"spec":{"bucket":{"url":%q}}}`, c.bucket.url+"/"+c.prefixOf(false)))
	}
	c.retry("the move to "+c.prefixOf(false), func() error {
		_, err := c.remora(append([]string{"snapshot", "move", "--wait=20s"}, classes...)...)
		return err
	})
	c.bucket.refuseExcept(c.prefixOf(false), c.prefixOf(true))
}

// recreateNamespace takes a snapshot in a namespace of its own, requests its restore, and has retention expire
// it. It then recreates the namespace, which must get the remaining snapshot only with a grant.
func (c *chaos) recreateNamespace(*workload, *rand.Rand) {
	c.named++
	s := &space{t: c.t, k: c.k, name: fmt.Sprint(c.name, "-n", c.named)}
	run := func(f func(...string) (string, error), args ...string) (out string) {
		c.retry(s.name+": "+strings.Join(args, " "), func() (err error) {
			if out, err = f(args...); err != nil && strings.Contains(err.Error(), "already exists") {
				return nil // an earlier attempt has succeeded
			}
			return err
		})
		return out
	}
	apply := func(manifest string) { c.retry("a manifest in "+s.name, func() error { return s.tryApply(manifest) }) }
	create := func() {
		run(s.try, "create", "namespace", s.name)
		run(s.try, "label", "namespace", s.name, "--overwrite", "remora.dev/injection=enabled")
	}
	inPod := func(claim, script string) string {
		apply(barePod(claim, "", usesClaim(claim), idleContainer()))
		return run(s.try, "exec", claim, "-c", "app", "--", "sh", "-ec", script)
	}
	stored := func() string {
		return run(s.try, "get", "snapshots.remora.dev", "-o", `jsonpath={.items[?(@.status.phase=="Stored")].metadata.name}`)
	}
	create()
	c.deleteAfterTest("namespace", s.name)
	apply(claim("data", c.storageClassOf(workloadKind{mount: localMount}), "64Mi"))
	inPod("data", "echo first >/data/file; sync /data/file")
	apply(`{apiVersion: remora.dev/v1alpha1, kind: SnapshotSchedule, metadata: {name: often},
spec: {schedule: "@every 1m", claim: data, keep: {last: 1}}}`)
	var first string
	c.await("a scheduled snapshot", func() bool { first, _, _ = strings.Cut(stored(), " "); return first != "" })
	run(s.remora, "restore", "data@"+first, "--to", "rescue")
	inPod("data", "echo second >/data/file; sync /data/file")
	c.await("a later snapshot", func() bool { return strings.ReplaceAll(stored(), first, "") != "" })
	run(s.try, "delete", "snapshotschedule/often", "--ignore-not-found")
	require.Equal(c.t, "first\n", inPod("rescue", "cat /data/file"), "retention must keep the source of a restore")

	names := strings.Fields(stored())
	run(s.try, "delete", "namespace", s.name, "--ignore-not-found", "--timeout=1m")
	create()
	run(s.remora, "restore", "data@"+names[len(names)-1], "--to", "heir", "--size=64Mi",
		"--storage-class", c.storageClassOf(workloadKind{mount: localMount}))
	apply(barePod("heir", "", usesClaim("heir"), idleContainer()))
	c.retry("the refusal of the restore", func() error {
		if !strings.Contains(run(s.try, "get", "events"), v1alpha1.AnnotationInheritSnapshots) {
			return errors.New("there is no such event")
		}
		return nil
	})
	require.Empty(c.t, stored())
	run(s.try, "annotate", "namespace", s.name, "--overwrite", v1alpha1.AnnotationInheritSnapshots+"=true")
	require.Contains(c.t, []string{"first\n", "second\n"}, inPod("heir", "cat /data/file"))
	run(s.try, "delete", "namespace", s.name, "--ignore-not-found", "--timeout=1m")
}
