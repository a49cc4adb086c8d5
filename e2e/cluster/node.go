package main

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/remora-storage/remora/e2e/cluster/cgroup"
)

//go:embed node-init.sh
var nodeInit []byte

// hierarchies returns one controller of each hierarchy in which a node has its own cgroup.
func hierarchies() []string {
	if cgroup.V2() {
		return []string{"pids"}
	}
	return []string{"cpu", "cpuacct", "cpuset", "memory", "devices", "freezer", "blkio", "pids", "systemd"}
}

// nodeUp powers a node on. It sets up the node's network and then starts its PID 1.
func (c cluster) nodeUp(ctx context.Context, n node) error {
	if c.alive(n.String()) || c.alive(n.vm()) {
		return nil
	}
	if err := c.network(ctx, n); err != nil {
		return err
	}
	for _, h := range hierarchies() {
		if _, err := cgroup.Create(h, c.cgroup(n)); err != nil {
			return err
		}
	}
	if err := os.MkdirAll(c.path("nodes", n.String()), 0o755); err != nil {
		return err
	}
	if err := c.disk(n).attach(ctx); err != nil {
		return err
	}
	for _, d := range []string{"kubelet", "containerd", "cni", "cni-config", "pods", "containers", "disk/remora", "disk/plugin"} {
		if err := os.MkdirAll(c.path("nodes", n.String(), d), 0o755); err != nil {
			return err
		}
	}
	// Each node gets its own script file. bash reads a script incrementally, so rewriting a shared
	// file could make a running node see a premature end of file.
	script := c.path("nodes", n.String(), "node-init.sh")
	if err := os.WriteFile(script, nodeInit, 0o755); err != nil {
		return err
	}
	return c.daemon(n.String(), "env", append(c.nodeEnvironment(n), "nsenter", "--net=/run/netns/"+n.netns(),
		"unshare", "--mount", "--uts", "--ipc", "--pid", "--fork", "--kill-child", "--propagation", "private",
		"/bin/bash", script, c.dir, n.String(), c.address(n), c.pods(n), c.cgroup(n))...)
}

// network creates a node's network namespace, with a link to the bridge and routes to the pods of
// the other nodes.
func (c cluster) network(ctx context.Context, n node) error {
	if _, err := os.Stat("/run/netns/" + n.netns()); err == nil {
		return nil
	}
	in := "-n " + n.netns() + " "
	lines := []string{
		"netns add " + n.netns(),
		"link add " + n.link() + " type veth peer name eth0 netns " + n.netns(),
		"link set " + n.link() + " master " + bridge + " up",
		in + "link set lo up", in + "addr add " + c.addressArgs(c.address(n), "eth0"), in + "link set eth0 up",
		in + "route add default via " + c.net().Host,
		"route replace " + c.pods(n) + " via " + c.address(n) + " dev " + bridge,
	}
	for _, m := range c.nodes() {
		if m != n {
			lines = append(lines, in+"route add "+c.pods(m)+" via "+c.address(m))
		}
	}
	if err := runEach(ctx, "ip", lines...); err != nil {
		return err
	}
	forwarding := "net.ipv4.ip_forward=1"
	if c.variant.IPv6 {
		forwarding = "net.ipv6.conf.all.forwarding=1"
	}
	if err := runEach(ctx, "nsenter", "--net=/run/netns/"+n.netns()+" sysctl -qw "+forwarding); err != nil || !c.variant.Strict {
		return err
	}
	return c.restrictNode(ctx, n)
}

// cgroup returns the name of the cgroup of a node's pods. Clusters with different directories can
// run side by side in private network and mount namespaces, but they share the cgroup hierarchies.
func (c cluster) cgroup(n node) string {
	return fmt.Sprintf("remora-%s-%08x", n, crc32.ChecksumIEEE([]byte(c.dir)))
}

// nodeKill cuts the power of the given nodes at once. It then mounts their disks again, so that
// tests can examine or erase the files of a node that is off.
func (c cluster) nodeKill(ctx context.Context, nodes ...node) error {
	// No node may react to the loss of another one, for example by syncing.
	for _, n := range nodes {
		if c.alive(n.String()) {
			_ = c.signal(n, syscall.SIGSTOP, func(string) bool { return true }) // the node may have exited
		}
	}
	var errs []error
	for _, n := range nodes {
		errs = append(errs, c.disk(n).cutPower())
	}
	for _, n := range nodes {
		errs = append(errs, c.stopNode(ctx, n))
		if _, err := os.Stat(c.disk(n).image); err == nil {
			errs = append(errs, c.disk(n).attach(ctx))
		}
	}
	return errors.Join(errs...)
}

// stopNode kills unshare and with it its child, which is PID 1 of the node. All of the node's
// processes die, and its mounts disappear.
func (c cluster) stopNode(ctx context.Context, n node) error {
	devices := c.openRawDevices(n)
	if err := c.kill(n.String(), false); err != nil {
		return err
	}
	if err := until(ctx, 30*time.Second, func() bool { return len(c.processes(n)) == 0 }); err != nil {
		return fmt.Errorf("%s: processes %v are still running: %w", n, c.processes(n), err)
	}
	// Otherwise, cAdvisor in the next kubelet spends 3 s on each stale cgroup, and no pod starts in
	// the meantime.
	return errors.Join(c.removePodCgroups(n), detachDevices(devices))
}

// processes returns the PIDs in the cgroups of a node's pods.
func (c cluster) processes(n node) (pids []string) {
	_ = filepath.WalkDir(filepath.Join(cgroup.Root("pids"), c.cgroup(n)), func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.Name() == "cgroup.procs" {
			text, _ := os.ReadFile(path)
			pids = append(pids, strings.Fields(string(text))...)
		}
		return nil
	})
	return pids
}

func (c cluster) removePodCgroups(n node) error {
	var errs []error
	for _, h := range hierarchies() {
		top := filepath.Join(cgroup.Root(h), c.cgroup(n))
		var dirs []string
		_ = filepath.WalkDir(top, func(path string, d fs.DirEntry, err error) error {
			if err == nil && d.IsDir() && path != top {
				dirs = append(dirs, path)
			}
			return nil
		})
		slices.Reverse(dirs) // children first
		for _, d := range dirs {
			// A cgroup is briefly busy after its last process has been reaped.
			_ = until(context.Background(), 5*time.Second, func() bool { return !errors.Is(syscall.Rmdir(d), syscall.EBUSY) })
			if _, err := os.Stat(d); err == nil {
				errs = append(errs, fmt.Errorf("cannot remove cgroup %s", d))
			}
		}
	}
	return errors.Join(errs...)
}

func (c cluster) removeCgroups(n node) error {
	err := c.removePodCgroups(n)
	for _, h := range hierarchies() {
		if e := syscall.Rmdir(filepath.Join(cgroup.Root(h), c.cgroup(n))); e != nil && !errors.Is(e, syscall.ENOENT) {
			err = errors.Join(err, fmt.Errorf("remove cgroup %s of node %s: %w", h, n, e))
		}
	}
	return err
}

// inside returns the command line that runs args in a node's namespaces.
func (c cluster) inside(n node, args ...string) ([]string, error) {
	pid := c.pid(n.String())
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/task/%d/children", pid, pid))
	first := strings.Fields(string(text))
	if pid == 0 || err != nil || len(first) == 0 {
		return nil, fmt.Errorf("%s is not running; start it with `cluster node-up %s`", n, n)
	}
	return append([]string{"nsenter", "-t", first[0], "-m", "-n", "-p", "-i", "-u", "--"}, args...), nil
}

func (c cluster) exec(n node, args []string) error {
	line, err := c.inside(n, args...)
	if err != nil {
		return err
	}
	program, err := exec.LookPath(line[0])
	if err != nil {
		return err
	}
	return syscall.Exec(program, line, os.Environ())
}
