// Command with-bucket runs a command together with a local S3 bucket:
//
//	with-bucket [--own] DIR COMMAND ARGUMENT...
//
// DIR holds the bucket's objects and credentials. An argument equal to "BUCKET" is replaced with
// the bucket's URL, and AWS_SHARED_CREDENTIALS_FILE points to the credentials. The server stops after
// the command exits.
//
// With --own, a new DIR gets Remora's own server, which needs no build but supports only the requests
// that Remora sends. Otherwise it gets versitygw, which may take minutes to build while the command
// already runs. An existing DIR keeps its server, with or without the flag.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/e2e/cluster/binaries"
	"github.com/remora-storage/remora/e2e/gateway"
)

func main() {
	args := os.Args[1:]
	own := len(args) > 0 && args[0] == "--own"
	if own {
		args = args[1:]
	}
	if len(args) < 2 {
		fmt.Fprintln(os.Stderr, "usage: with-bucket [--own] DIR COMMAND ARGUMENT...")
		os.Exit(2)
	}
	err := run(args[0], own, args[1:])
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.Exited() {
		os.Exit(exit.ExitCode()) // the command has already printed its error
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "with-bucket:", err)
		os.Exit(1)
	}
}

func run(dir string, own bool, command []string) error {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	dir, err := filepath.Abs(dir)
	if err != nil {
		return err
	}
	g, err := gateway.New(gateway.Config{Dir: dir, Bucket: "volumes", PreferOwn: own})
	if err != nil {
		return err
	}
	if g.Own {
		if err := g.ServeOwn(); err != nil {
			return fmt.Errorf("cannot start the bucket server: %w", err)
		}
		defer g.Close()
		return wait(g, command)
	}
	served := make(chan bool)
	go func() {
		err := serve(ctx, g)
		if err != nil && ctx.Err() == nil {
			fmt.Fprintf(os.Stderr, "with-bucket: cannot start the S3 gateway: %v\n", err)
		}
		served <- err == nil
	}()
	err = wait(g, command)
	cancel()
	if <-served {
		g.Close()
	}
	return err
}

// serve builds versitygw if needed and starts it. The build runs at low priority, so that it does
// not slow down the command.
func serve(ctx context.Context, g *gateway.Gateway) error {
	type built struct {
		program string
		err     error
	}
	done := make(chan built)
	go func() {
		// The thread is never unlocked, so it exits with this goroutine and its low priority does
		// not affect other goroutines.
		runtime.LockOSThread()
		_ = unix.Setpriority(unix.PRIO_PROCESS, unix.Gettid(), 10)
		program, err := binaries.Bucket(ctx, os.Stderr)
		done <- built{program, err}
	}()
	b := <-done
	if b.err != nil {
		return b.err
	}
	return g.Serve(ctx, b.program)
}

// wait runs the command and forwards signals to it until it exits.
func wait(g *gateway.Gateway, command []string) error {
	args := make([]string, len(command)-1)
	for i, a := range command[1:] {
		if args[i] = a; a == "BUCKET" {
			args[i] = g.URL
		}
	}
	cmd := exec.Command(command[0], args...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	for _, v := range os.Environ() {
		if !strings.HasPrefix(v, "AWS_") { // drop settings meant for other buckets
			cmd.Env = append(cmd.Env, v)
		}
	}
	runtime.LockOSThread() // Pdeathsig signals the command when this thread exits
	defer runtime.UnlockOSThread()
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM}
	cmd.Env = append(cmd.Env, "AWS_SHARED_CREDENTIALS_FILE="+g.Credentials)
	signals := make(chan os.Signal, 8)
	signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM)
	if !signal.Ignored(syscall.SIGHUP) {
		signal.Notify(signals, syscall.SIGHUP)
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	ended := make(chan error)
	go func() { ended <- cmd.Wait() }()
	for {
		select {
		case s := <-signals:
			_ = cmd.Process.Signal(s) // fails if the command has already exited
		case err := <-ended:
			return err
		}
	}
}
