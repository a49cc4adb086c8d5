// Command bench implements `make bench`. It measures a Remora volume and a plain directory on the
// same disk in the same run, and prints the ratios of their medians. It treats Remora as a black
// box: it starts `remora dev` with one volume and stops it afterward.
//
// Terms:
//
//   - A side is one of the directories that are compared: the baseline or the volume.
//   - A rig is a running `remora dev` instance, whose main process is the supervisor.
//   - The floor (package floor) shows the minimum cost of a FUSE daemon.
//   - The bare baseline (package quorum) shows the minimum cost of replication.
//
// Both sides get the same system calls, the same file layout and the same page cache state before
// each measurement (see cache.go). The order of the sides alternates between rounds. Every command
// that bench starts has a timeout, and bench cleans up its processes, mounts and files even after a
// failure (see rig.go). It cannot ensure that the machine is otherwise idle, so rely on the ratios
// rather than on absolute values.
//
// workloads.go lists all workloads. To add a workload, add an entry there. `bench shared`
// (shared.go) compares a ReadWriteMany volume with GlusterFS and CephFS.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"
)

func main() {
	if len(os.Args) > 1 && os.Args[1] == "worker" {
		exit(worker(os.Args[2:]))
	}
	if len(os.Args) > 1 && os.Args[1] == "floor" {
		exit(serveFloor(os.Args[2:]))
	}
	if len(os.Args) > 1 && os.Args[1] == "replica" {
		exit(serveReplica(os.Args[2:]))
	}
	if len(os.Args) > 1 && os.Args[1] == "failover" {
		exit(failover(os.Args[2:]))
	}
	if len(os.Args) > 1 && os.Args[1] == "shared" {
		exit(shared(os.Args[2:]))
	}
	if len(os.Args) > 1 && os.Args[1] == "device" {
		exit(serveDevice(os.Args[2:]))
	}
	cfg, err := parse(os.Args[1:])
	if errors.Is(err, flag.ErrHelp) {
		return
	}
	if err != nil {
		exit(err)
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
	if cfg.emulates() && !cfg.Isolated {
		err = runIsolated(ctx, append([]string{"-isolated"}, os.Args[1:]...))
	} else {
		err = Run(ctx, cfg)
	}
	stop()
	exit(err)
}

func exit(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
	os.Exit(0)
}
