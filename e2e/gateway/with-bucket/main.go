// Command with-bucket runs a command beside an S3 bucket of its own:
//
//	with-bucket DIR COMMAND ARGUMENT...
//
// The bucket's content and credentials are in DIR. An argument that is the word BUCKET becomes its URL, and AWS' variables name the
// credentials. The command starts at once; the bucket answers as soon as it can, which is after minutes if its program must be built
// first. It ends after the command.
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
	if len(os.Args) < 3 {
		fmt.Fprintln(os.Stderr, "usage: with-bucket DIR COMMAND ARGUMENT...")
		os.Exit(2)
	}
	err := run(os.Args[1], os.Args[2:])
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.Exited() {
		os.Exit(exit.ExitCode()) // the command has said why
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "with-bucket:", err)
		os.Exit(1)
	}
}

func run(dir string, command []string) error {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	dir, err := filepath.Abs(dir)
	if err != nil {
		return err
	}
	g, err := gateway.New(gateway.Config{Dir: dir, Bucket: "volumes"})
	if err != nil {
		return err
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

// serve builds the program if it is not there, with what the command leaves of the processors.
func serve(ctx context.Context, g *gateway.Gateway) error {
	type built struct {
		program string
		err     error
	}
	done := make(chan built)
	go func() {
		runtime.LockOSThread() // and not unlocked: the thread ends with this function, and its priority with it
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

// wait runs the command, and sends it the signals that come here.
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
		if !strings.HasPrefix(v, "AWS_") { // for other buckets
			cmd.Env = append(cmd.Env, v)
		}
	}
	runtime.LockOSThread() // the kernel tells it when this thread ends, however that happens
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
			_ = cmd.Process.Signal(s) // fails if it has ended
		case err := <-ended:
			return err
		}
	}
}
