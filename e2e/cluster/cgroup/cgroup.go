// Package cgroup creates top-level cgroups for tests and test nodes, on cgroup v1 and v2.
package cgroup

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

const (
	mount = "/sys/fs/cgroup"
	leaf  = mount + "/init" // see vacateRoot
)

// V2 reports whether this machine uses cgroup v2. Hybrid mode counts as v1.
func V2() bool {
	_, err := os.Stat(filepath.Join(mount, "cgroup.controllers"))
	return err == nil
}

// Root returns the hierarchy of a controller, which is given by its cgroup v1 name.
func Root(controller string) string {
	if V2() {
		return mount
	}
	return filepath.Join(mount, controller)
}

// Create creates a cgroup below Root(controller) unless it exists, and returns its directory.
func Create(controller, name string) (string, error) {
	dir := filepath.Join(Root(controller), name)
	if err := os.Mkdir(dir, 0o755); err != nil && !errors.Is(err, os.ErrExist) {
		return "", err
	}
	switch {
	case V2():
		return dir, enableControllers()
	case controller == "cpuset":
		return dir, inheritCPUs(dir)
	}
	return dir, nil
}

// Release moves a process out of a cgroup that Create returned.
func Release(controller, pid string) error {
	err := os.WriteFile(filepath.Join(Root(controller), "cgroup.procs"), []byte(pid), 0)
	if errors.Is(err, syscall.EBUSY) {
		return os.WriteFile(filepath.Join(leaf, "cgroup.procs"), []byte(pid), 0)
	}
	return err
}

// inheritCPUs gives a v1 cpuset its parent's CPUs and memory nodes. Without them, it accepts no
// process.
func inheritCPUs(dir string) error {
	for _, file := range []string{"cpuset.cpus", "cpuset.mems"} {
		text, err := os.ReadFile(filepath.Join(filepath.Dir(dir), file))
		if err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(dir, file), text, 0); err != nil {
			return err
		}
	}
	return nil
}

// enableControllers makes all v2 controllers available to top-level cgroups.
func enableControllers() error {
	available, err := os.ReadFile(filepath.Join(mount, "cgroup.controllers"))
	if err != nil {
		return err
	}
	request := "+" + strings.Join(strings.Fields(string(available)), " +")
	for range 10 { // a process may fork while vacateRoot runs
		err = os.WriteFile(filepath.Join(mount, "cgroup.subtree_control"), []byte(request), 0)
		if !errors.Is(err, syscall.EBUSY) {
			break
		}
		if err := vacateRoot(); err != nil {
			return err
		}
	}
	if err != nil {
		return fmt.Errorf("enable cgroup controllers %q: %w", request, err)
	}
	return nil
}

// vacateRoot moves the processes of the root cgroup into the child "init". In a container, the
// root is an ordinary cgroup, which cannot both contain processes and delegate controllers.
func vacateRoot() error {
	if err := os.MkdirAll(leaf, 0o755); err != nil {
		return err
	}
	pids, err := os.ReadFile(filepath.Join(mount, "cgroup.procs"))
	if err != nil {
		return err
	}
	for pid := range strings.FieldsSeq(string(pids)) {
		err := os.WriteFile(filepath.Join(leaf, "cgroup.procs"), []byte(pid), 0)
		if err != nil && !errors.Is(err, syscall.ESRCH) {
			return err
		}
	}
	return nil
}
