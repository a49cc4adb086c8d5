package dev

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/snapshotapi"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/group"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/tiering/pack"
)

// KeysDir returns the directory in dir that holds the volume keys of a namespace.
func KeysDir(dir, namespace string) string { return layout(dir).keys(namespace) }

// Inventory returns a client for a namespace's inventory in the bucket, which uses the keys in dir.
func Inventory(dir, namespace string, b *bucket.Bucket) *inventory.Client {
	return &inventory.Client{Bucket: b, Tenant: namespace, Key: inventory.KeysIn(KeysDir(dir, namespace)),
		Writer: func(id pack.Volume) catalogue.Writer { return WriterIn(dir, namespace, id) }}
}

// groupPods returns the pods of a namespace as candidates for a snapshot group. A volume that was
// never mounted has no ID.
func (s *supervisor) groupPods(ctx context.Context, namespace string) (all []group.Pod) {
	for _, p := range s.pods() {
		p := p.wanted()
		if p.namespace != namespace {
			continue
		}
		d := group.Pod{Name: p.name, Labels: p.template.Labels}
		for _, c := range p.template.Spec.Containers {
			d.Containers = append(d.Containers, c.Name)
		}
		for _, v := range p.spec.Served() {
			listed := inventory.Volume{Name: p.object(v.Name)}
			if o, err := s.volumeStore(namespace).Get(ctx, listed.Name); err == nil && o.Phase == v1alpha1.VolumeReady {
				listed.ID, listed.KeyID = pack.Volume(o.UID), o.KeyID
			}
			d.Volumes = append(d.Volumes, group.Volume{Volume: listed, InPod: v.Name, RecoveryKey: v.Bucket.RecoveryKey,
				Shared: v.SharedVolume != ""})
		}
		all = append(all, d)
	}
	return all
}

// TakeGroup freezes the selected volumes of the `remora dev` on dir at one point in time. The
// caller must set the name, Inventory and Warn of s. Hooks run as child processes of the caller.
func TakeGroup(ctx context.Context, dir string, of v1alpha1.SnapshotSpec, s *group.Snapshot) (err error) {
	m := machine{layout(dir), s.Inventory.Tenant}
	var b bytes.Buffer
	if err := callSupervisor(ctx, dir, http.MethodGet, "/pods?namespace="+m.namespace, &b); err != nil {
		return err
	}
	if err := json.Unmarshal(b.Bytes(), &s.Pods); err != nil {
		return err
	}
	if s.Pods, err = group.Select(of, s.Pods); err != nil {
		return err
	}
	for _, p := range s.Pods {
		if slices.ContainsFunc(p.Volumes, func(v group.Volume) bool { return v.ID == "" }) {
			return fmt.Errorf("pod %s has not mounted its volumes yet; retry later", p.Name)
		}
		// All callers lock pods in manifest order, which prevents deadlocks.
		lock, err := m.lockPod(ctx, p.Name)
		if err != nil {
			return err
		}
		defer lock.Close()
	}
	s.Hooks, s.Full, s.Runtime = of.Hooks, of.Full, m
	return s.Take(ctx)
}

// StoreGroup waits until the snapshots from TakeGroup are uploaded. On failure it discards the
// snapshot group.
func StoreGroup(ctx context.Context, s *group.Snapshot) error {
	err := s.Store(ctx)
	if err != nil {
		s.Discard(ctx)
	}
	return err
}

// machine implements group.Runtime.
type machine struct {
	layout    layout
	namespace string
}

// lockPod takes an exclusive lock on a pod, so that the hooks of two snapshots do not interleave.
func (m machine) lockPod(ctx context.Context, pod string) (io.Closer, error) {
	f, err := os.Open(m.layout.run(title(m.namespace, pod)))
	if err != nil {
		return nil, fmt.Errorf("pod %s is not running: %w", pod, err)
	}
	for errors.Is(unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB), unix.EWOULDBLOCK) {
		select {
		case <-ctx.Done():
			return nil, errors.Join(ctx.Err(), f.Close())
		case <-time.After(20 * time.Millisecond):
		}
	}
	return f, nil
}

func (m machine) Call(ctx context.Context, pod string, r snapshotapi.Request) (snapshotapi.Reply, error) {
	var b bytes.Buffer
	route := r.Route()
	err := call(ctx, m.layout.sidecar(m.layout.snapshotServer(ctx, m.namespace, pod, r.Volume)), route.Method, route.Path, &b)
	if unanswered, ok := errors.AsType[*url.Error](err); ok {
		return snapshotapi.Reply{}, unanswered.Err
	} else if err != nil {
		return snapshotapi.NewReply(http.StatusInternalServerError, snapshotapi.Result{Error: err.Error()}), nil
	}
	return snapshotapi.Reply{Code: http.StatusOK, Body: b.Bytes()}, nil
}

// Exec runs a hook on this machine. When ctx is done, it kills the hook's whole process group.
func (m machine) Exec(ctx context.Context, pod, _ string, command []string, output io.Writer) error {
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Dir = m.layout.mount(title(m.namespace, pod), "")
	cmd.Env = append(cmd.Environ(), "POD_NAME="+pod, "POD_NAMESPACE="+m.namespace)
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = output, output, time.Second
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	// Ignore ErrWaitDelay: a hook may deliberately leave a background process that holds a lock.
	if err := cmd.Run(); !errors.Is(err, exec.ErrWaitDelay) {
		return err
	}
	return nil
}

// Undisturbed always succeeds, because dev mode runs no containers that could restart.
func (machine) Undisturbed(context.Context, string) error { return nil }
