package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
)

// signal sends s to each process of a node whose name is accepted by chosen.
func (c cluster) signal(n node, s syscall.Signal, chosen func(name string) bool) error {
	root := c.pid(n.String())
	if root == 0 {
		return fmt.Errorf("%s is not running; start it with `cluster node-up %[1]s`", n)
	}
	for _, pid := range descendants(root) {
		name, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", pid))
		if chosen(strings.TrimSpace(string(name))) {
			_ = syscall.Kill(pid, s) // the process may have exited
		}
	}
	return nil
}

func descendants(pid int) (all []int) {
	lists, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", pid))
	for _, list := range lists {
		text, _ := os.ReadFile(list)
		for field := range strings.FieldsSeq(string(text)) {
			if child, err := strconv.Atoi(field); err == nil {
				all = append(append(all, child), descendants(child)...)
			}
		}
	}
	return all
}

// copyEtcd stops the control plane, copies etcd's data directory and restarts the control plane. It
// does not bump the etcd revision, which simulates the worst case of a restore.
func (c cluster) copyEtcd(ctx context.Context, from, to string) error {
	if _, err := os.Stat(c.path(from)); err != nil {
		return fmt.Errorf("%w; create a backup with `cluster etcd-save`", err)
	}
	for _, name := range []string{"kube-scheduler", "kube-controller-manager", "kube-apiserver", "etcd"} {
		if err := c.kill(name, false); err != nil {
			return err
		}
	}
	if err := cmp.Or(os.RemoveAll(c.path(to)), os.CopyFS(c.path(to), os.DirFS(c.path(from)))); err != nil {
		return err
	}
	return c.control(ctx)
}
