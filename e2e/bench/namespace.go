package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// runIsolated runs bench again with args, as PID 1 of new network, mount and PID namespaces. No
// daemon in the namespaces can reach another host or a service of this machine. When the child
// exits, the kernel kills all of these daemons and removes their mounts.
func runIsolated(ctx context.Context, args []string) error {
	cmd := exec.CommandContext(ctx, "/proc/self/exe", args...)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags: unix.CLONE_NEWNET | unix.CLONE_NEWNS | unix.CLONE_NEWPID,
		Pdeathsig:  syscall.SIGTERM,
	}
	return cmd.Run()
}

// prepareNamespaces sets up the mounts and the loopback device in the child of runIsolated.
func prepareNamespaces(dir string) error {
	if os.Getpid() != 1 {
		return errors.New("-isolated is internal to bench; use -dir to choose the working directory")
	}
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return fmt.Errorf("make mounts private: %w", err)
	}
	if err := unix.Mount("proc", "/proc", "proc", 0, ""); err != nil {
		return fmt.Errorf("mount /proc: %w", err)
	}
	if err := releaseInheritedMounts(dir); err != nil {
		return err
	}
	if err := loopbackUp(); err != nil {
		return fmt.Errorf("bring up the loopback device: %w", err)
	}
	return nil
}

// releaseInheritedMounts detaches this namespace's copies of unrelated FUSE mounts. A copy would
// keep its file system alive after the owner has unmounted the original.
func releaseInheritedMounts(dir string) error {
	checkout, err := os.Getwd()
	if err != nil {
		return err
	}
	table, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		return err
	}
	for line := range strings.Lines(string(table)) {
		if !strings.Contains(line, " - fuse.") {
			continue
		}
		point := strings.TrimSuffix(unescape(strings.Fields(line)[4]), "/")
		if !strings.HasPrefix(dir+"/", point+"/") && !strings.HasPrefix(checkout+"/", point+"/") {
			_ = unix.Unmount(point, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW) // a parent may be detached already
		}
	}
	return nil
}

func loopbackUp() error {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer func() { _ = unix.Close(fd) }()
	request, err := unix.NewIfreq("lo")
	if err != nil {
		return err
	}
	request.SetUint16(unix.IFF_UP)
	return unix.IoctlIfreq(fd, unix.SIOCSIFFLAGS, request)
}
