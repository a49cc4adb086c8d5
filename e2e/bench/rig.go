package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// rig is a running `remora dev` instance with one pod and its volumes.
type rig struct {
	binary string
	dir    string // value of --dir
	pid    int
	exited chan struct{} // closed when the supervisor has exited
	log    string
	logf   func(string, ...any)
}

// status is the subset of `remora status -o json` that bench uses.
type status struct {
	Pods []struct {
		Name, Node string
		PID        *int
		Volumes    []struct {
			Name, Mount, State string
			Block              *struct{}
			Replicas           []struct {
				Role, State, Node string
				Missing           int64
			}
		}
	}
}

// startRig starts `remora dev` and returns once the volume is ready. The binary cfg.Remora must
// already be built.
func startRig(ctx context.Context, cfg Config, dir string, logf func(string, ...any)) (*rig, error) {
	r := &rig{binary: cfg.Remora, dir: dir, exited: make(chan struct{}), log: dir + ".log", logf: logf}
	out, err := os.Create(r.log)
	if err != nil {
		return nil, err
	}
	defer func() { _ = out.Close() }()
	ready := dir + ".ready"
	cmd := exec.Command(cfg.Remora, "dev", "-f", cfg.Volume, "--dir", dir, "--ready-file", ready)
	cmd.Stdout, cmd.Stderr = out, out
	ownGroup(cmd)
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	r.pid = cmd.Process.Pid
	go func() { _ = cmd.Wait(); close(r.exited) }() // the supervisor's log records the exit reason
	if err := r.ready(ctx, ready); err != nil {
		text, _ := os.ReadFile(r.log) // best effort: only adds detail to the error below
		return nil, errors.Join(fmt.Errorf("%w%s", err, lastLines(string(text))), r.close())
	}
	return r, nil
}

func (r *rig) ready(ctx context.Context, file string) error {
	deadline := time.After(time.Minute)
	for {
		if _, err := os.Stat(file); err == nil {
			return nil
		}
		select {
		case <-time.After(50 * time.Millisecond):
		case <-r.exited:
			return errors.New("remora dev exited before its volume was ready")
		case <-deadline:
			return errors.New("remora dev: the volume is not ready after one minute")
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// status returns the output of `remora status` for the rig.
func (r *rig) status(ctx context.Context) (status, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	var st status
	out, err := exec.CommandContext(ctx, r.binary, "status", "--dir", r.dir, "-o", "json").Output()
	if err != nil {
		return st, fmt.Errorf("remora status: %w", err)
	}
	return st, json.Unmarshal(out, &st)
}

// mount returns the mount point of the named volume. It checks that the path really is a mounted
// volume, because accidentally comparing two plain directories would give good-looking results.
func (r *rig) mount(ctx context.Context, name string) (string, error) {
	st, err := r.status(ctx)
	if err != nil {
		return "", err
	}
	dir, block := "", false
	for _, pod := range st.Pods {
		for _, v := range pod.Volumes {
			if v.Name == name {
				dir, block = v.Mount, v.Block != nil
			}
		}
	}
	if dir == "" {
		return "", fmt.Errorf("remora status: no volume %q in %+v", name, st)
	}
	// A block volume needs no check: its mount point is not writable while the disk is unmounted.
	if block {
		return dir, nil
	}
	var fs unix.Statfs_t
	if err := unix.Statfs(dir, &fs); err != nil {
		return "", fmt.Errorf("statfs %s: %w", dir, err)
	}
	if fs.Type != unix.FUSE_SUPER_MAGIC {
		return "", fmt.Errorf("%s: not a FUSE mount, file system type %#x", dir, fs.Type)
	}
	return dir, nil
}

// sidecars returns the PIDs of the processes that currently serve the volume.
func (r *rig) sidecars(ctx context.Context) ([]int, error) {
	st, err := r.status(ctx)
	if err != nil {
		return nil, err
	}
	var pids []int
	for _, pod := range st.Pods {
		if pod.PID != nil {
			pids = append(pids, *pod.PID)
		}
	}
	return pids, nil
}

// close stops the supervisor with SIGTERM. If the supervisor has not exited after 20 s, close
// aborts its FUSE connections and sends SIGKILL. In both cases, it unmounts any leftover mounts.
func (r *rig) close() error {
	err := stop(r.pid, syscall.SIGTERM, r.exited, 20*time.Second)
	if err != nil {
		abortMounts(r.dir, r.logf)
		err = errors.Join(err, stop(r.pid, syscall.SIGKILL, r.exited, 10*time.Second))
	}
	mounts, mountErr := fuseMounts(r.dir)
	for _, m := range mounts {
		r.logf("unmounting %s, which remora dev left mounted", m.dir)
		err = errors.Join(err, unix.Unmount(m.dir, unix.MNT_DETACH))
	}
	return errors.Join(err, mountErr)
}

// abortMounts aborts the FUSE connections of all mounts below dir and unmounts them. Every later
// call on those mounts returns ENOTCONN.
func abortMounts(dir string, logf func(string, ...any)) {
	if dir == "" {
		return
	}
	mounts, err := fuseMounts(dir)
	if err != nil {
		logf("cannot abort FUSE connection: %v", err)
	}
	for _, m := range mounts {
		logf("aborting FUSE connection %d of %s", m.connection, m.dir)
		file := fmt.Sprintf("/sys/fs/fuse/connections/%d/abort", m.connection)
		if err := os.WriteFile(file, []byte("1"), 0); err != nil {
			logf("cannot abort FUSE connection: %v", err)
		}
		if err := unix.Unmount(m.dir, unix.MNT_DETACH); err != nil {
			logf("umount %s: %v", m.dir, err)
		}
	}
}

type fuseMount struct {
	connection uint64 // the kernel's internal device number of the mount
	dir        string
}

// fuseMounts returns the FUSE mounts below dir. It reads only the mount table, so an unresponsive
// mount cannot block it.
func fuseMounts(dir string) ([]fuseMount, error) {
	table, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		return nil, err
	}
	return parseMounts(string(table), dir), nil
}

// parseMounts returns the FUSE mounts below dir from a table in the format of
// proc_pid_mountinfo(5). It assumes that dir, which bench creates, has no characters that the table
// escapes.
func parseMounts(table, dir string) []fuseMount {
	var mounts []fuseMount
	for line := range strings.Lines(table) {
		fields := strings.Fields(line)
		_, after, ok := strings.Cut(line, " - ")
		if len(fields) < 6 || !ok || !strings.HasPrefix(after, "fuse") {
			continue
		}
		if !strings.HasPrefix(fields[4], filepath.Clean(dir)+"/") {
			continue
		}
		var major, minor uint64
		if _, err := fmt.Sscanf(fields[2], "%d:%d", &major, &minor); err != nil {
			continue
		}
		mounts = append(mounts, fuseMount{connection: major<<20 | minor, dir: fields[4]})
	}
	return mounts
}
