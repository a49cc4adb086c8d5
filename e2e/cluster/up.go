package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/remora-storage/remora/e2e/cluster/binaries"
)

// up starts the components that are not running: first the control plane, then the nodes, which
// boot in parallel.
func (c cluster) up(ctx context.Context) error {
	bin, err := binaries.Dir(ctx, os.Stderr, binaries.APIServer, binaries.Kube)
	if err != nil {
		return err
	}
	for _, d := range []string{"run", "log", "images"} {
		if err := os.MkdirAll(c.path(d), 0o755); err != nil {
			return err
		}
	}
	if err := errors.Join(c.variant.Write(c.dir), os.WriteFile(c.path("run", "admission.yaml"), []byte(podSecurity), 0o644)); err != nil {
		return err
	}
	_ = os.Remove(c.path("bin"))
	if err := os.Symlink(bin, c.path("bin")); err != nil {
		return err
	}
	started := time.Now()
	logStep := func(what string) { fmt.Printf("%s: %.1f s\n", what, time.Since(started).Seconds()) }
	if err := c.control(ctx); err != nil {
		return fmt.Errorf("control plane: %w; logs are in %s", err, c.path("log"))
	}
	logStep("control plane ready")
	if err := c.pauseImage(ctx); err != nil {
		return err
	}
	for _, n := range c.defaultNodes() {
		if err := c.nodeUp(ctx, n); err != nil {
			return fmt.Errorf("%s: %w", n, err)
		}
	}
	if err := c.nodesReady(ctx); err != nil {
		return fmt.Errorf("nodes: %w; logs are in %s", err, c.path("log"))
	}
	logStep("nodes ready")
	if c.variant.Strict {
		if err := errors.Join(c.startRegistry(ctx), c.enforcePolicies(ctx)); err != nil {
			return fmt.Errorf("restrictions: %w; logs are in %s", err, c.path("log"))
		}
		logStep("restrictions in place")
	}
	fmt.Printf("export KUBECONFIG=%s\n", c.kubeconfig())
	return nil
}

// control starts the control plane.
func (c cluster) control(ctx context.Context) error {
	if _, err := output(ctx, "ip", "link", "show", bridge); err != nil {
		// Without its own MAC address, a bridge changes it when a node's link is replaced.
		if err := runEach(ctx, "ip", "link add "+bridge+" address 02:00:0a:fa:00:01 type bridge",
			"addr add "+c.addressArgs(c.net().Host, bridge), "link set "+bridge+" up"); err != nil {
			return err
		}
	}
	if err := c.keys(); err != nil {
		return err
	}
	cfg := c.apiserver()
	if err := c.daemon("etcd", c.path("bin", "etcd"), cfg.EtcdArgs()...); err != nil {
		return err
	}
	if err := c.daemon("kube-apiserver", c.program("kube-apiserver"), cfg.ServerArgs()...); err != nil {
		return err
	}
	if err := until(ctx, 2*time.Minute, func() bool {
		_, err := c.kubectl(ctx, "get", "--raw=/readyz")
		return err == nil
	}); err != nil {
		return fmt.Errorf("kube-apiserver: %w", err)
	}
	if err := c.controllerManager(10 * time.Second); err != nil {
		return err
	}
	return c.component("kube-scheduler", fmt.Sprint("--secure-port=", c.port(10359)))
}

// controllerManager starts kube-controller-manager, which marks a node as lost once the node has
// been silent for the grace period.
func (c cluster) controllerManager(grace time.Duration) error {
	p := func(name string) string { return c.path("pki", name) }
	return c.component("kube-controller-manager",
		fmt.Sprint("--secure-port=", c.port(10357)),
		"--root-ca-file="+p("ca.crt"), "--service-account-private-key-file="+p("sa.key"),
		"--use-service-account-credentials=true", "--cluster-signing-cert-file="+p("ca.crt"), "--cluster-signing-key-file="+p("ca.key"),
		"--allocate-node-cidrs=false", "--cluster-cidr="+c.net().Pods,
		"--node-monitor-period=2s", "--node-monitor-grace-period="+grace.String())
}

// component starts a control plane component that is a client of the API server. A shell restarts
// it, as a kubelet would: the scheduler exits if its cache has missed a change during an outage.
func (c cluster) component(name string, args ...string) error {
	const supervisor = `while :; do setpriv --pdeathsig KILL "$@"; sleep 1; done`
	k := c.path("pki", name+".kubeconfig")
	args = append([]string{"-c", supervisor, name, c.program(name)}, args...)
	return c.daemon(name, "sh", append(args, "--kubeconfig="+k, "--authentication-kubeconfig="+k,
		"--authorization-kubeconfig="+k, "--bind-address=127.0.0.1", "--leader-elect=false", "--v=1")...)
}

// keys generates the cluster's keys, certificates and kubeconfigs, unless they exist.
func (c cluster) keys() error {
	if _, err := os.Stat(c.path("pki", "complete")); err == nil {
		return nil
	}
	cfg := c.apiserver()
	ca, err := cfg.Keys()
	if err != nil {
		return err
	}
	kubeconfig := func(file, user string, groups ...string) {
		err = errors.Join(err, ca.Kubeconfig(filepath.Join(cfg.PKI(), file+".kubeconfig"), cfg.URL(), user, groups...))
	}
	kubeconfig("kube-controller-manager", "system:kube-controller-manager")
	kubeconfig("kube-scheduler", "system:kube-scheduler")
	kubeconfig("kube-proxy", "system:kube-proxy", "system:node-proxier")
	for _, n := range c.nodes() {
		user := "system:node:" + n.String()
		kubeconfig("kubelet-"+n.String(), user, "system:nodes")
		err = errors.Join(err, ca.IssueTo(cfg.PKI(), "kubelet-"+n.String(), user, []string{"system:nodes"}, n.String(), c.address(n)))
	}
	if err != nil {
		return err
	}
	return os.WriteFile(c.path("pki", "complete"), nil, 0o644)
}

func (c cluster) nodesReady(ctx context.Context) error {
	var last string
	err := until(ctx, 3*time.Minute, func() bool {
		out, err := c.kubectl(ctx, "get", "nodes", `-o=jsonpath={range .items[*]}{.metadata.name}={.status.conditions[?(@.type=="Ready")].status} {end}`)
		last = fmt.Sprint(out, err)
		return strings.Count(out, "=True") >= len(c.defaultNodes())
	})
	if err != nil {
		return fmt.Errorf("%w (%s)", err, last)
	}
	return nil
}

// down kills the nodes as in a power failure, shuts the control plane down gracefully, and deletes
// the cluster's data. It keeps the binaries and images.
func (c cluster) down(ctx context.Context) error {
	var errs []error
	if !c.second {
		errs = append(errs, c.secondCluster().down(ctx))
	}
	for _, n := range c.nodes() {
		errs = append(errs, c.kill(n.vm(), false), c.stopNode(ctx, n), c.disk(n).cutPower())
	}
	for _, name := range []string{"deny-by-default", "registry", "kube-scheduler", "kube-controller-manager", "kube-apiserver", "etcd"} {
		errs = append(errs, c.kill(name, true))
	}
	for _, n := range c.nodes() {
		if _, err := os.Stat("/run/netns/" + n.netns()); err == nil {
			errs = append(errs, runEach(ctx, "ip", "netns del "+n.netns()))
		}
		// Deleting the namespace also deletes the link, unless `cluster up` was interrupted.
		_, _ = output(ctx, "ip", "link", "del", n.link())
		errs = append(errs, c.removeCgroups(n))
	}
	if _, err := output(ctx, "ip", "link", "show", bridge); err == nil && !c.second {
		errs = append(errs, runEach(ctx, "ip", "link del "+bridge))
	}
	if err := errors.Join(errs...); err != nil {
		return err // keep the data for debugging
	}
	for _, d := range []string{"nodes", "etcd", "etcd-saved", "pki", "registry", "run", "log"} {
		errs = append(errs, os.RemoveAll(c.path(d)))
	}
	return errors.Join(errs...)
}

// runEach runs a command once for each line of arguments, and stops at the first error.
func runEach(ctx context.Context, program string, lines ...string) error {
	for _, l := range lines {
		if _, err := output(ctx, program, strings.Fields(l)...); err != nil {
			return err
		}
	}
	return nil
}
