package powercut

import (
	"bufio"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

var (
	images    = flag.Int("images", 40, "number of power cuts on ext4")
	xfsImages = flag.Int("xfs-images", 10, "number of power cuts on XFS")
	shutdowns = flag.Int("shutdowns", 4, "number of forced shutdowns per file system")
	faults    = flag.Int("faults", 4, "number of runs with an injected disk error per file system")
	steps     = flag.Int("steps", 80, "maximum number of random operations per run, in addition to a fixed 20")
	seed      = flag.Uint64("seed", 0, "random seed; 0 picks one at random")
	keep      = flag.String("keep", "", "directory in which to save the notes and disk images of failed checks")
)

// These environment variables select the role of this test binary (tests, disk server or worker)
// and pass the role's argument.
const (
	roleEnv = "REMORA_POWERCUT_ROLE"
	baseEnv = "REMORA_POWERCUT_BASE"
)

// TestMain runs the tests in a private mount namespace, or runs the role that roleEnv selects.
func TestMain(m *testing.M) {
	switch os.Getenv(roleEnv) {
	case "disk":
		os.Exit(diskMain())
	case "worker":
		os.Exit(workerMain())
	case "tests":
		if err := prepareNamespace(os.Getenv(baseEnv)); err != nil {
			fmt.Fprintln(os.Stderr, "powercut: mount namespace:", err)
			os.Exit(1)
		}
		os.Exit(m.Run())
	}
	if unusable() != "" {
		os.Exit(m.Run()) // each test skips itself and logs the reason
	}
	code, err := inNamespace()
	if err != nil {
		fmt.Fprintln(os.Stderr, "powercut:", err)
		code = 1
	}
	os.Exit(code)
}

// unusable returns the reason why this machine cannot run the tests, or "" if it can.
func unusable() string {
	if os.Geteuid() != 0 {
		return "needs root: it mounts file systems on loop devices"
	}
	for _, dev := range []string{"/dev/fuse", "/dev/loop-control"} {
		if f, err := os.OpenFile(dev, os.O_RDWR, 0); err != nil {
			return "needs " + dev + ": " + err.Error()
		} else if err := f.Close(); err != nil {
			return err.Error()
		}
	}
	return ""
}

// inNamespace runs this binary again in a new mount namespace to execute the tests, and returns its
// exit code.
func inNamespace() (code int, err error) {
	base, err := os.MkdirTemp("", "remora-powercut-")
	if err != nil {
		return 1, err
	}
	// The tmpfs on base existed only in the child's namespace, so the directory is empty here.
	defer func() { err = errors.Join(err, os.Remove(base)) }()
	exe, err := os.Executable()
	if err != nil {
		return 1, err
	}
	runtime.LockOSThread() // Pdeathsig fires when this thread exits
	defer runtime.UnlockOSThread()
	cmd := exec.Command(exe, os.Args[1:]...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	cmd.Env = append(os.Environ(), roleEnv+"=tests", baseEnv+"="+base)
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNS, Pdeathsig: syscall.SIGKILL}
	err = cmd.Run()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		if !exit.Exited() {
			return 1, fmt.Errorf("the tests: %w", err)
		}
		return max(exit.ExitCode(), 1), nil
	}
	return 0, err
}

// prepareNamespace makes the new mount namespace private and mounts a tmpfs at base. It also
// detaches inherited mounts, because this namespace would otherwise keep them alive after their
// owners unmount them.
func prepareNamespace(base string) error {
	if err := os.Setenv("PATH", os.Getenv("PATH")+":/usr/sbin:/sbin"); err != nil { // for mkfs
		return err
	}
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return err
	}
	f, err := os.Open("/proc/self/mountinfo")
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	known := []string{"proc", "sysfs", "devtmpfs", "devpts", "tmpfs", "cgroup", "cgroup2", "fusectl", "overlay"}
	var foreign []string
	for s := bufio.NewScanner(f); s.Scan(); {
		point, kind := mountLine(s.Text())
		if point != "/" && !slices.Contains(known, kind) {
			foreign = append(foreign, point)
		}
	}
	slices.Reverse(foreign) // unmount nested mounts first
	for _, point := range foreign {
		// Ignore errors: a host directory on another disk may be busy, and may stay mounted.
		_ = unix.Unmount(point, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW)
	}
	return unix.Mount("powercut", base, "tmpfs", 0, "size=80%,mode=700")
}

// mountLine returns the mount point and file system type in a line of mountinfo (see proc(5)).
func mountLine(line string) (point, kind string) {
	f := strings.Fields(line)
	i := slices.Index(f, "-")
	if len(f) < 5 || i < 0 || i+1 >= len(f) {
		return "/", ""
	}
	return strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`).Replace(f[4]), f[i+1]
}
