//go:build kube

package kube

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// This file holds the chaos test's actions in which a name recurs, or retention meets a restore.

// plainWorkload returns a workload with an annotated filesystem volume that only users take snapshots of.
func (c *chaos) plainWorkload() *workload {
	i := slices.IndexFunc(c.workloads, func(w *workload) bool {
		return w.workloadKind == workloadKind{postgres: w.postgres, mount: localMount}
	})
	if i >= 0 {
		return c.workloads[i]
	}
	w := c.newWorkload(workloadKind{mount: localMount})
	c.launch(w)
	c.verify(w)
	return w
}

// storedSnapshot takes snapshots of a workload until one is stored.
func (c *chaos) storedSnapshot(w *workload) (s *chaosSnapshot) {
	c.await("a stored snapshot of "+w.name, func() bool {
		if c.snapshot(w, nil); len(c.snapshots) > 0 {
			s = c.snapshots[len(c.snapshots)-1]
		}
		return s != nil && s.name == fmt.Sprint("s", c.named)
	})
	return s
}

// drill has another site restore a snapshot, erase the data and store snapshots under the same names.
func (c *chaos) drill(*workload, *rand.Rand) { c.shareBucket(true) }

// secondCluster has another site store snapshots of an unrelated volume under the same names.
func (c *chaos) secondCluster(*workload, *rand.Rand) { c.shareBucket(false) }

// shareBucket checks that the snapshots and the retention of another site do not change what "@latest" means.
func (c *chaos) shareBucket(restores bool) {
	w := c.plainWorkload()
	latest := *c.storedSnapshot(w)
	from := either(restores, ", data.remora.dev/from: '@"+latest.name+"'", "")
	c.retry("the other site", func() error { return c.runOtherSite(w, from) })
	latest.name = "latest"
	c.restore(&latest, false)
}

// runOtherSite runs `remora dev` on the bucket and with the names of a workload. It has the recovery keys, and
// keeps one of the two snapshots that it takes.
func (c *chaos) runOtherSite(w *workload, annotations string) error {
	dir := c.t.TempDir()
	site, manifest, ready := filepath.Join(dir, "site"), filepath.Join(dir, "manifest.yaml"), filepath.Join(dir, "ready")
	require.NoError(c.t, os.WriteFile(manifest, fmt.Appendf(nil, `{apiVersion: remora.dev/v1alpha1, kind: VolumeClass,
metadata: {name: other}, spec: {replicas: 1, restore: full, snapshots: {keep: 1}, bucket: {url: %[1]q, secret: s, recoveryKey: %[2]s}}}
---
{apiVersion: apps/v1, kind: StatefulSet, metadata: {name: %[3]s, namespace: %[4]s}, spec: {selector: {matchLabels: {app: %[3]s}},
template: {metadata: {labels: {app: %[3]s}, annotations: {remora.dev/volumes: data, data.remora.dev/class: other,
data.remora.dev/size: %[5]s%[6]s}}, spec: {containers: [{name: app, image: app, volumeMounts: [{name: data, mountPath: /data}]}]}}}}`,
		c.tenantURL(w), c.bucket.public, w.name, c.name, w.size(), annotations), 0o600))
	for _, file := range c.recoveryKeys {
		_ = c.inBucket(w, "key", "recover", file, "--dir", site) // each key opens only some volumes
	}
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
	defer cancel()
	dev := c.withBucket(ctx, w, "dev", "-f", manifest, "--dir", site, "--ready-file", ready)
	dev.Cancel, dev.WaitDelay = func() error { return dev.Process.Signal(os.Interrupt) }, time.Minute
	var log strings.Builder
	dev.Stdout, dev.Stderr = &log, &log
	require.NoError(c.t, dev.Start())
	user := exec.CommandContext(ctx, "sh", "-ec", `until [ -e $1 ]; do sleep 0.1; done; rm -rf "$2"/pods/*/data/*
for name in first second; do $0 snapshot create $3 --dir $2; done`, dev.Path, ready, site, c.name+"."+w.volume)
	user.Env, user.WaitDelay = dev.Env, time.Second
	out, err := user.CombinedOutput()
	cancel()
	_ = dev.Wait() // reports the cancellation
	if err != nil {
		return fmt.Errorf("%w: %s\n%s", err, out, &log)
	}
	return nil
}

// expireSource requests a restore, and has retention expire its snapshot before a pod runs the restore.
func (c *chaos) expireSource(*workload, *rand.Rand) {
	source := c.plainWorkload()
	older := c.storedSnapshot(source)
	s := c.storedSnapshot(source)
	w := c.newWorkload(workloadKind{postgres: source.postgres, claim: true, mount: localMount})
	w.mebibytes, w.history = s.mebibytes, s.history.Fork(s.history.Acknowledged())
	claim := strings.Replace(c.claimOf(w), "metadata: {", "metadata: {annotations: {remora.dev/from: '"+source.volume+"@"+s.name+"'}, ", 1)
	c.mustApply(claim)

	keep := func(n string) {
		c.must("patch", "volumeclass", c.classOf(source.workloadKind), "--type=merge", "-p", `{"spec":{"snapshots":{"keep":`+n+`}}}`)
	}
	keep("1")
	c.await("retention to delete "+older.name, func() bool {
		c.snapshots = slices.DeleteFunc(c.snapshots, func(other *chaosSnapshot) bool { return other.source == source })
		c.storedSnapshot(source)
		pause(c.t.Context(), 2*time.Second)
		return apierrors.IsNotFound(c.k.objects.Get(c.t.Context(), client.ObjectKey{Namespace: c.name, Name: older.name}, &v1alpha1.Snapshot{}))
	})
	keep("null")
	c.deploy(w, claim)
	c.startClient(w)
	c.verify(w)
	c.deleteSnapshot(s)
}

// recreateNamespace takes a snapshot in a namespace of its own, and recreates that namespace, which must get
// the snapshot only with a grant.
func (c *chaos) recreateNamespace(*workload, *rand.Rand) {
	c.named++
	s := &space{t: c.t, k: c.k, name: fmt.Sprint(c.name, "-n", c.named)}
	kubectl := func(args ...string) (out string) {
		c.retry(s.name+": kubectl "+strings.Join(args, " "), func() (err error) { out, err = s.try(args...); return err })
		return out
	}
	apply := func(manifest string) { c.retry("a manifest in "+s.name, func() error { return s.tryApply(manifest) }) }
	start := func(annotation string) {
		apply(fmt.Sprintf("{apiVersion: v1, kind: Namespace, metadata: {name: %s, labels: {remora.dev/injection: enabled}}}", s.name))
		w := &workload{mount: localMount, name: "app", mebibytes: 64, from: annotation}
		apply(c.manifest(w))
	}
	remove := func() { kubectl("delete", "namespace", s.name, "--ignore-not-found", "--timeout=20s") }
	c.deleteAfterTest("namespace", s.name)
	start("")
	kubectl("exec", "app-0", "-c", "app", "--", "sh", "-ec", "echo earlier >/data/file; sync /data/file")
	var name string
	c.retry("a snapshot in "+s.name, func() error {
		c.named++
		name = fmt.Sprint("s", c.named)
		_, err := s.remora("snapshot", "create", name, "-l", "app=app")
		return err
	})
	remove()

	start("@" + name)
	c.retry("the refusal of the restore", func() error {
		if !strings.Contains(kubectl("get", "events"), v1alpha1.AnnotationInheritSnapshots) {
			return errors.New("there is no such event")
		}
		return nil
	})
	require.Empty(c.t, kubectl("get", "snapshots.remora.dev", "-o", "name"))
	kubectl("annotate", "namespace", s.name, "--overwrite", v1alpha1.AnnotationInheritSnapshots+"=true")
	require.Equal(c.t, "earlier\n", kubectl("exec", "app-0", "-c", "app", "--", "cat", "/data/file"))
	remove()
}
