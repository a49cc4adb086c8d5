package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"github.com/remora-storage/remora/e2e/bench/floor"
)

// serveFloor runs the subcommand `bench floor DIR JOURNAL`, which serves the floor file system
// until it receives SIGINT or SIGTERM.
func serveFloor(args []string) error {
	if len(args) != 2 {
		return fmt.Errorf("floor: got %d arguments, want 2; this subcommand is internal to bench", len(args))
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	// The journal is larger than what one measurement writes, so no page is written twice.
	const size = 1024 * mib
	return floor.Serve(ctx, args[0], args[1], size, func() { fmt.Println("ready") })
}

// floorDaemon is the process that serves the in-memory file system of `bench -floor`.
type floorDaemon struct {
	dir    string
	pid    int
	exited chan struct{}
}

func (b *bench) startFloor(ctx context.Context) (*floorDaemon, error) {
	d := &floorDaemon{dir: filepath.Join(b.dir, "floor"), exited: make(chan struct{})}
	if err := os.Mkdir(d.dir, 0o755); err != nil {
		return nil, err
	}
	cmd := exec.Command("/proc/self/exe", "floor", d.dir, filepath.Join(b.dir, "floor.journal"))
	cmd.Stderr = os.Stderr
	ownGroup(cmd)
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	d.pid = cmd.Process.Pid
	ready := make(chan bool, 1)
	go func() {
		lines := bufio.NewScanner(out)
		ready <- lines.Scan()
		_ = cmd.Wait() // the daemon prints its errors to the shared stderr
		close(d.exited)
	}()
	select {
	case ok := <-ready:
		if ok {
			return d, nil
		}
		err = errors.New("floor: daemon exited before it was ready")
	case <-time.After(time.Minute):
		err = errors.New("floor: daemon is not ready after one minute")
	case <-ctx.Done():
		err = ctx.Err()
	}
	return nil, errors.Join(err, d.close())
}

// close stops the daemon, which unmounts on exit. bench.close checks for leftover mounts.
func (d *floorDaemon) close() error {
	return stop(d.pid, syscall.SIGTERM, d.exited, 10*time.Second)
}

func (d *floorDaemon) sidecars(context.Context) ([]int, error) { return []int{d.pid}, nil }
