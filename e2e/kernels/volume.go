package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// singleClass defines the VolumeClass single.
const singleClass = `
apiVersion: remora.dev/v1alpha1
kind: VolumeClass
metadata: {name: single}
spec: {replicas: 1}
---`

const manifest = singleClass + `
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  template:
    metadata:
      annotations: {remora.dev/volumes: data, data.remora.dev/size: 128Mi, data.remora.dev/class: single}
    spec:
      containers:
      - {name: app, image: app, volumeMounts: [{name: data, mountPath: /data}]}
`

// dev is the `remora dev` process in the VM.
type dev struct {
	cmd    *exec.Cmd
	exited chan error // receives the result of cmd.Wait
}

// start stops the previous process, starts a new one, and waits until its volumes are mounted.
func (d *dev) start(dir, manifest string, flags ...string) error {
	const file, ready = disk + "/pod.yaml", disk + "/ready"
	if err := errors.Join(d.stop(), os.RemoveAll(ready), os.WriteFile(file, []byte(manifest), 0o600)); err != nil {
		return err
	}
	cmd := exec.Command(disk+"/remora", "dev", "-f", file, "--dir", dir, "--ready-file", ready, "--hang-budget", "5m")
	cmd.Args = append(cmd.Args, flags...)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	if err := cmd.Start(); err != nil {
		return err
	}
	d.cmd, d.exited = cmd, make(chan error, 1)
	go func() { d.exited <- cmd.Wait() }()
	err := until("a mounted volume", func() bool { _, err := os.Stat(ready); return err == nil || len(d.exited) > 0 })
	if len(d.exited) > 0 {
		return errors.Join(d.stop(), errors.New("remora dev exited before its volumes were mounted"))
	}
	return err
}

func (d *dev) stop() error {
	if d.cmd == nil {
		return nil
	}
	_ = d.cmd.Process.Signal(syscall.SIGINT) // fails only if the process has exited
	d.cmd = nil
	return <-d.exited
}

func (d *dev) startAndWrite() (string, error) {
	if err := d.start(dir, manifest); err != nil {
		return "", err
	}
	return "", os.WriteFile(volume+"/file", []byte("content"), 0o600)
}

// killWithoutResend runs killSidecars with sidecars that use the request file, as before Linux 6.9.
// The kernel with large pages is newer than that.
func (d *dev) killWithoutResend(kills int) (string, error) {
	if err := d.start(dir, manifest, "--sidecar-arg=--no-resend"); err != nil {
		return "", err
	}
	pid, err := sidecar()
	if err != nil {
		return "", err
	}
	maps, err := os.ReadFile(fmt.Sprintf("/proc/%d/maps", pid))
	if !bytes.Contains(maps, []byte("remora-requests")) {
		return "", errors.Join(err, errors.New("the sidecar has not mapped a request file"))
	}
	return killSidecars(kills)
}

func until(what string, true func() bool) error {
	for end := time.Now().Add(checkTimeout); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		if true() {
			return nil
		}
	}
	return fmt.Errorf("timed out after %v waiting for %s", checkTimeout, what)
}

// killSidecars repeatedly kills the sidecar while a writer appends and syncs lines to an open file.
// The writer must continue after each kill, without errors or lost lines.
func killSidecars(kills int) (string, error) {
	w := &writer{path: volume + "/lines"}
	done := make(chan error, 1)
	go func() { done <- w.write() }()
	for n := range kills {
		before := w.synced.Load()
		if err := until(fmt.Sprintf("synced lines after kill %d", n), func() bool { return w.synced.Load() > before+2 }); err != nil {
			return "", err
		}
		pid, err := sidecar()
		if err != nil {
			return "", err
		}
		if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
			return "", err
		}
		if err := until("a new sidecar process", func() bool { next, err := sidecar(); return err == nil && next != pid }); err != nil {
			return "", err
		}
	}
	w.stop.Store(true)
	if err := errors.Join(<-done, w.check()); err != nil {
		return "", err
	}
	return fmt.Sprintf(": %d kills, %d lines written, none lost, no errors", kills, w.synced.Load()), nil
}

// sidecar returns the PID of the sidecar.
func sidecar() (int, error) {
	all, err := filepath.Glob("/proc/[0-9]*/cmdline")
	if err != nil {
		return 0, err
	}
	for _, path := range all {
		line, err := os.ReadFile(path)
		// Reading fails if the process has exited.
		if err != nil || !bytes.Contains(line, []byte("\x00sidecar\x00")) {
			continue
		}
		return strconv.Atoi(filepath.Base(filepath.Dir(path)))
	}
	return 0, errors.New("no sidecar process found")
}

// writer writes numbered lines to a file that stays open.
type writer struct {
	path   string
	synced atomic.Int64
	stop   atomic.Bool
	errors []error
}

func (w *writer) write() error {
	f, err := os.OpenFile(w.path, os.O_CREATE|os.O_TRUNC|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	for n := int64(0); !w.stop.Load(); {
		var err error
		// Reopen without O_CREATE, which would create a different file while the volume is not
		// mounted.
		if f == nil {
			f, err = os.OpenFile(w.path, os.O_WRONLY|os.O_APPEND, 0)
		}
		if err == nil {
			_, err = fmt.Fprintln(f, n)
		}
		if err == nil {
			err = f.Sync()
		}
		if err == nil {
			n = w.synced.Add(1)
			continue
		}
		w.errors = append(w.errors, err)
		if f != nil {
			_ = f.Close() // reopen the file after an error, as a resilient application would
			f = nil
		}
		time.Sleep(10 * time.Millisecond)
	}
	if f == nil {
		return nil
	}
	return f.Close()
}

// check returns an error if a synced line is missing from the file or if any operation failed.
func (w *writer) check() error {
	b, err := os.ReadFile(w.path)
	if err != nil {
		return err
	}
	there := map[string]bool{}
	for line := range strings.Lines(string(b)) {
		there[strings.TrimSpace(line)] = true
	}
	lost := 0
	for n := range w.synced.Load() {
		if !there[strconv.FormatInt(n, 10)] {
			lost++
		}
	}
	if len(w.errors) > 0 {
		return fmt.Errorf("%d of %d lines lost, %d errors, first error: %w", lost, w.synced.Load(), len(w.errors), w.errors[0])
	}
	if lost > 0 {
		return fmt.Errorf("%d of %d lines lost", lost, w.synced.Load())
	}
	return nil
}

func makeUnnamed() (string, error) {
	f, err := os.OpenFile(volume, unix.O_TMPFILE|os.O_RDWR, 0o600)
	if err != nil {
		return "", err
	}
	return "", f.Close()
}

// worker returns a check that runs a worker of the e2e test binary on the volume.
func worker(role, path string, args ...string) func() (string, error) {
	return func() (string, error) {
		if err := os.MkdirAll(path, 0o755); err != nil {
			return "", err
		}
		for _, a := range args {
			if filepath.IsAbs(a) {
				if err := os.MkdirAll(a, 0o755); err != nil {
					return "", err
				}
			}
		}
		return run(disk+"/e2e.test", append([]string{"worker", role, path}, args...)...)()
	}
}

// all returns a check that runs the given checks in order and stops at the first error.
func all(tries ...func() (string, error)) func() (string, error) {
	return func() (string, error) {
		for _, try := range tries {
			if _, err := try(); err != nil {
				return "", err
			}
		}
		return "", nil
	}
}

// errNotBuilt means that the script was told to omit the test binary that a check needs.
var errNotBuilt = errors.New("test binary not built")

func run(name string, args ...string) func() (string, error) {
	return func() (string, error) {
		if _, err := os.Stat(name); errors.Is(err, os.ErrNotExist) {
			return "", errNotBuilt
		}
		ctx, cancel := context.WithTimeout(context.Background(), checkTimeout)
		defer cancel()
		cmd := exec.CommandContext(ctx, name, args...)
		out, err := cmd.CombinedOutput()
		if err != nil {
			return "", fmt.Errorf("%w\n%s", err, out)
		}
		return "", nil
	}
}
