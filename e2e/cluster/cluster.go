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
	"syscall"
	"time"

	"github.com/remora-storage/remora/e2e/cluster/apiserver"
	"github.com/remora-storage/remora/e2e/cluster/binaries"
	"github.com/remora-storage/remora/e2e/cluster/variant"
)

const (
	bridge = "remora0"
	port   = 6443
)

// node is the number of a node. `cluster up` starts nodes 1 to 3, and node 4 is a spare.
type node int

func (c cluster) names() (all []string) {
	for _, n := range c.nodes() {
		all = append(all, n.String())
	}
	return all
}

// secondNode is the only node of the second cluster.
const secondNode node = 7

func (c cluster) nodes() []node {
	if c.second {
		return []node{secondNode}
	}
	return []node{1, 2, 3, 4, 5, 6}
}

func (c cluster) defaultNodes() []node {
	if c.variant.Strict {
		return c.nodes()[:taintedNode]
	}
	return c.nodes()[:min(3, len(c.nodes()))]
}

func (c cluster) nodeOf(name string) (node, bool) {
	for _, n := range c.nodes() {
		if n.String() == name {
			return n, true
		}
	}
	return 0, false
}

func (c cluster) nodesOf(args []string) ([]node, error) {
	var all []node
	for _, name := range args {
		n, ok := c.nodeOf(name)
		if !ok {
			return nil, fmt.Errorf("unknown node %q; allowed: %s", name, strings.Join(c.names(), ", "))
		}
		all = append(all, n)
	}
	return all, nil
}

func (n node) String() string { return "n" + strconv.Itoa(int(n)) }
func (n node) netns() string  { return "remora-" + n.String() }
func (n node) link() string   { return "remora-" + n.String() }

func (c cluster) address(n node) string { return c.net().Node(int(n)) }
func (c cluster) pods(n node) string    { return c.net().PodsOf(int(n)) }

// cluster is the test cluster whose state is stored in dir.
type cluster struct {
	dir     string
	variant variant.Variant
	// second marks another control plane with one node, on the bridge of the first cluster.
	second bool
}

func (c cluster) secondCluster() cluster {
	c.dir, c.second, c.variant.Strict = c.dir+"-second", true, false
	return c
}

// port returns this cluster's equivalent of a port of the first cluster.
func (c cluster) port(first int) int {
	if c.second {
		return first + 1
	}
	return first
}

func open() (cluster, error) {
	if os.Geteuid() != 0 {
		return cluster{}, errors.New("the test cluster needs root privileges; run as root, or set KUBECONFIG to an existing cluster")
	}
	cache, err := binaries.Cache()
	if err != nil {
		return cluster{}, err
	}
	c := cluster{dir: filepath.Join(cache, "state")}
	c.variant, err = variant.Read(c.dir)
	return c, err
}

func (c cluster) path(names ...string) string {
	return filepath.Join(append([]string{c.dir}, names...)...)
}

func (c cluster) kubeconfig() string { return c.path("pki", "admin.kubeconfig") }

func (c cluster) apiserver() apiserver.Config {
	cfg := apiserver.Config{Dir: c.dir, Host: c.net().Host, Port: c.port(port), EtcdPort: c.port(23790), EtcdPeerPort: c.port(23800),
		Services: c.net().Services, FirstService: c.net().FirstService, Nodes: true,
		// Pods tolerate a lost node for only ten seconds, after the ten seconds that detection
		// takes, so that tests do not wait for minutes.
		Args: []string{"--default-not-ready-toleration-seconds=10", "--default-unreachable-toleration-seconds=10"}}
	if c.variant.Strict {
		cfg.Args = append(cfg.Args, "--admission-control-config-file="+c.path("run", "admission.yaml"))
	}
	return cfg
}

// kubectl runs kubectl as the cluster administrator.
func (c cluster) kubectl(ctx context.Context, args ...string) (string, error) {
	return output(ctx, c.path("bin", "kubectl"), append([]string{"--kubeconfig=" + c.kubeconfig()}, args...)...)
}

// output runs a command and returns its standard output. The error includes its standard error.
func output(ctx context.Context, program string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, program, args...)
	var out, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &stderr
	if err := cmd.Run(); err != nil {
		return "", fmt.Errorf("%s %s: %w: %s", filepath.Base(program), strings.Join(args, " "), err, bytes.TrimSpace(stderr.Bytes()))
	}
	return out.String(), nil
}

// daemon starts a process that outlives this command, and records its PID in a file with the given
// name. It does nothing if the daemon is already running.
func (c cluster) daemon(name, program string, args ...string) error {
	if c.alive(name) {
		return nil
	}
	log, err := os.OpenFile(c.path("log", name+".log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer func() { _ = log.Close() }()
	cmd := exec.Command(program, args...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = "/", log, log
	// Less garbage collection leaves more CPU time for the tests. Containers do not inherit this.
	cmd.Env = append([]string{"GOGC=400"}, os.Environ()...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	id := fmt.Sprintf("%d %s\n", cmd.Process.Pid, startTime(cmd.Process.Pid))
	return errors.Join(os.WriteFile(c.path("run", name+".pid"), []byte(id), 0o644), cmd.Process.Release())
}

// pid returns the PID of a daemon, or 0 if the daemon is not running. It compares the recorded
// start time to detect that the PID was reused.
func (c cluster) pid(name string) int {
	text, err := os.ReadFile(c.path("run", name+".pid"))
	if err != nil {
		return 0
	}
	var pid int
	var recordedStart string
	if _, err := fmt.Sscan(string(text), &pid, &recordedStart); err != nil || recordedStart == "" || startTime(pid) != recordedStart {
		return 0
	}
	return pid
}

func (c cluster) alive(name string) bool { return c.pid(name) != 0 }

// startTime returns the start time of a process (field 22 of /proc/PID/stat). It returns "" if the
// process has exited or is a zombie.
func startTime(pid int) string {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return ""
	}
	fields := strings.Fields(string(text[bytes.LastIndexByte(text, ')')+1:]))
	if len(fields) < 20 || fields[0] == "Z" {
		return ""
	}
	return fields[19]
}

// kill stops a daemon and removes its PID file. If graceful is set, kill sends SIGTERM and waits
// before it sends SIGKILL.
func (c cluster) kill(name string, graceful bool) error {
	pid := c.pid(name)
	if pid != 0 && graceful {
		_ = syscall.Kill(pid, syscall.SIGTERM)
		_ = until(context.Background(), 10*time.Second, func() bool { return !c.alive(name) })
	}
	if c.alive(name) {
		_ = syscall.Kill(pid, syscall.SIGKILL)
	}
	if err := until(context.Background(), 20*time.Second, func() bool { return !c.alive(name) }); err != nil {
		return fmt.Errorf("%s (pid %d) did not exit: %w", name, pid, err)
	}
	// The first thread is a zombie before the last one has closed the daemon's ports. A thread that
	// waits for a dead mount may never exit, so the timeout is not an error.
	_ = poll(context.Background(), 10*time.Millisecond, 2*time.Second, func() bool {
		threads, _ := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid))
		return len(threads) <= 1
	})
	return os.RemoveAll(c.path("run", name+".pid"))
}

// until polls ok until it returns true or the limit expires.
func until(ctx context.Context, limit time.Duration, ok func() bool) error {
	return poll(ctx, 300*time.Millisecond, limit, ok)
}

// poll is like until, with a custom interval.
func poll(ctx context.Context, interval, limit time.Duration, ok func() bool) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for !ok() {
		select {
		case <-ctx.Done():
			return fmt.Errorf("condition not met within %s: %w", limit, ctx.Err())
		case <-time.After(interval):
		}
	}
	return nil
}
