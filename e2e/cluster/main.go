package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/remora-storage/remora/e2e/cluster/variant"
)

func main() {
	// Do not pass inherited descriptors on to the daemons. They would keep a caller's lock, such as
	// one from flock(1), for as long as they run.
	for fd := 3; fd < 256; fd++ {
		syscall.CloseOnExec(fd)
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	err := run(ctx, os.Args[1:])
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "cluster:", err)
		os.Exit(1)
	}
}

const commands = "up, down, load, node-up, node-kill, node-cut, node-freeze, node-resume, node-vm, api-down, api-up, " +
	"etcd-save, etcd-restore, registry, exec, env, or second and one of these"

func run(ctx context.Context, args []string) error {
	if len(args) == 0 {
		return errors.New("missing command; allowed: " + commands)
	}
	c, err := open()
	if err != nil {
		return err
	}
	if args[0] == "second" && len(args) > 1 {
		c, args = c.secondCluster(), args[1:]
	}
	command, args := args[0], args[1:]
	switch command {
	case "up":
		if c, err = c.withFlags(args); err != nil {
			return err
		}
		return c.up(ctx)
	case "down":
		return c.down(ctx)
	case "load":
		return c.load(ctx, args)
	case "api-down":
		return c.kill("kube-apiserver", false)
	case "api-up":
		return c.control(ctx)
	case "etcd-save":
		return c.copyEtcd(ctx, "etcd", "etcd-saved")
	case "etcd-restore":
		return c.copyEtcd(ctx, "etcd-saved", "etcd")
	case "registry":
		return c.startRegistry(ctx)
	case "env":
		fmt.Printf("export KUBECONFIG=%s PATH=%s:$PATH\n", c.kubeconfig(), c.path("bin"))
		return nil
	}
	if len(args) == 0 {
		return fmt.Errorf("%s: missing node name; allowed: %s", command, strings.Join(c.names(), ", "))
	}
	n, ok := c.nodeOf(args[0])
	switch {
	case !ok:
		return fmt.Errorf("unknown node %q; allowed: %s", args[0], strings.Join(c.names(), ", "))
	case command == "node-up":
		return c.nodeUp(ctx, n)
	case command == "node-vm" && len(args) != 2:
		return errors.New("usage: cluster node-vm NODE KERNEL_DIRECTORY")
	case command == "node-vm" && c.variant != variant.Variant{}:
		return errors.New("node-vm needs the default cluster; fix: run `cluster down`, and `cluster up` without flags")
	case command == "node-vm":
		return c.nodeVM(ctx, n, args[1], cmp.Or(os.Getenv("ACCEL"), "tcg"))
	case c.alive(n.vm()):
		return fmt.Errorf("%s is not supported for %s, which runs in a VM; a shell listens on the socket %s",
			command, n, c.path("nodes", n.vm(), "shell"))
	case command == "node-kill":
		all, err := c.nodesOf(args)
		if err != nil {
			return err
		}
		return c.nodeKill(ctx, all...)
	case command == "node-cut":
		return runEach(ctx, "ip", "link set "+n.link()+" nomaster")
	case command == "node-freeze":
		return c.signal(n, syscall.SIGSTOP, func(name string) bool { return len(args) == 1 || name == args[1] })
	case command == "node-resume":
		return errors.Join(runEach(ctx, "ip", "link set "+n.link()+" master "+bridge),
			c.signal(n, syscall.SIGCONT, func(name string) bool { return len(args) == 1 || name != args[1] }))
	case command == "exec":
		return c.exec(n, args[1:])
	}
	return fmt.Errorf("unknown command %q; allowed: %s", command, commands)
}
