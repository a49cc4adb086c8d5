package host

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// JailCommand is the subcommand that starts a jailed program. A binary that calls Jailed must call
// EnterJail with the arguments that follow it.
const JailCommand = "jail"

// Jailed returns a command that runs a static program below the directory root, as the user uid and without
// capabilities. The program sees no other process, and is killed when the thread that started it exits. root
// must have a directory proc, and the caller must unmount it afterward.
func Jailed(ctx context.Context, root string, uid int, program string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "/proc/self/exe", append([]string{JailCommand, root, strconv.Itoa(uid), program}, args...)...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWPID | syscall.CLONE_NEWIPC, Pdeathsig: syscall.SIGKILL}
	return cmd
}

// EnterJail replaces this process with the program of Jailed. It returns only after an error.
func EnterJail(args []string) error {
	if len(args) < 3 {
		return fmt.Errorf("arguments %q; allowed: a root directory, a UID, a program and its arguments", args)
	}
	uid, err := strconv.Atoi(args[1])
	if err != nil || uid <= 0 {
		return fmt.Errorf("user %q; allowed: the number of a user other than root", args[1])
	}
	runtime.LockOSThread() // prctl applies to one thread
	for _, step := range []struct {
		name string
		do   func() error
	}{
		{"chroot", func() error { return unix.Chroot(args[0]) }},
		{"chdir", func() error { return unix.Chdir("/") }},
		{"mount /proc", func() error {
			return unix.Mount("proc", "/proc", "proc", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, "")
		}},
		{"setgroups", func() error { return syscall.Setgroups(nil) }},
		{"setgid", func() error { return syscall.Setgid(uid) }},
		{"setuid", func() error { return syscall.Setuid(uid) }},
		{"prctl", func() error { return unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) }},
		{"prctl", func() error { return unix.Prctl(unix.PR_SET_PDEATHSIG, uintptr(unix.SIGKILL), 0, 0, 0) }}, // setuid clears it
	} {
		if err := step.do(); err != nil {
			return os.NewSyscallError(step.name, err)
		}
	}
	return os.NewSyscallError("exec", syscall.Exec(args[2], args[2:], os.Environ()))
}
