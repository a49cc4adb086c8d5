package node_test

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"testing"
	"unsafe"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/internal/block"
	"github.com/remora-storage/remora/internal/cluster/node"
	"github.com/remora-storage/remora/internal/cluster/node/host"
	"github.com/remora-storage/remora/internal/cluster/node/kube"
	"github.com/remora-storage/remora/sidecar"
)

// The test binary also acts as the plugin, the sidecars and the applications. They run as separate
// processes so that tests can kill them.
const (
	roleVariable = "NODE_TEST_ROLE"
	rolePlugin   = "plugin"
	roleHold     = "hold"
	roleSidecar  = "sidecar"
	roleProgram  = "program"
	// oldVariable makes the plugin run as if the kernel had no openat2(2).
	oldVariable = "NODE_TEST_OLD_KERNEL"
	// unsharedVariable is set for a plugin that runs in its own mount namespace.
	unsharedVariable = "NODE_TEST_UNSHARED"
)

// disableOpenat2 makes openat2(2) fail with ENOSYS in this process.
func disableOpenat2() error {
	filter := []unix.SockFilter{{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // load the system call number
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: unix.SYS_OPENAT2, Jf: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ERRNO | uint32(unix.ENOSYS)},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW}}
	prog := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return err
	}
	if _, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, unix.SECCOMP_FILTER_FLAG_TSYNC, uintptr(unsafe.Pointer(&prog))); errno != 0 {
		return errno
	}
	return nil
}

func TestMain(m *testing.M) {
	var err error
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	log := slog.New(slog.NewTextHandler(os.Stderr, nil))
	role := os.Getenv(roleVariable)
	if len(os.Args) > 1 && (os.Args[1] == block.HelperCommand || os.Args[1] == host.JailCommand) {
		role = os.Args[1]
	}
	switch role {
	case host.JailCommand:
		err = host.EnterJail(os.Args[2:])
	case block.HelperCommand:
		err = block.RunHelper(os.Stdin, os.Stdout)
	case "":
		os.Exit(m.Run())
	case rolePlugin:
		err = plugin(ctx, log)
	case roleHold:
		err = hold(ctx, log)
	case roleSidecar:
		var cfg sidecar.Config
		if err = json.Unmarshal([]byte(os.Args[1]), &cfg); err == nil {
			cfg.Logger = log
			err = sidecar.Run(ctx, cfg)
		}
		if errors.Is(err, sidecar.ErrRestart) {
			err = syscall.Exec("/proc/self/exe", os.Args, os.Environ())
		}
	case roleProgram:
		err = program(os.Args[1])
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, os.Getenv(roleVariable)+":", err)
		os.Exit(1)
	}
}

func plugin(ctx context.Context, log *slog.Logger) error {
	if os.Getenv(oldVariable) != "" {
		if err := disableOpenat2(); err != nil {
			return err
		}
	}
	// The new namespace inherits the mounts of other tests, and would keep them busy.
	if os.Getenv(unsharedVariable) != "" {
		others, err := mountinfo.GetMounts(func(m *mountinfo.Info) (skip, stop bool) {
			return !strings.HasPrefix(m.Mountpoint, os.TempDir()+"/Test"), false
		})
		if err != nil {
			return err
		}
		for _, m := range slices.Backward(others) {
			// The other test may already have removed the mount.
			_ = unix.Unmount(m.Mountpoint, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW)
		}
	}
	var cfg node.Config
	if err := json.Unmarshal([]byte(os.Args[1]), &cfg); err != nil {
		return err
	}
	client, err := kube.New(os.Args[2], "test")
	if err != nil {
		return err
	}
	cfg.API, cfg.Keys, cfg.Logger = client, node.FileKeys{Root: cfg.Root}, log
	return node.Run(ctx, cfg)
}

func hold(ctx context.Context, log *slog.Logger) error {
	var cfg node.Config
	var h node.Held
	if err := errors.Join(json.Unmarshal([]byte(os.Args[1]), &cfg), json.Unmarshal([]byte(os.Args[3]), &h)); err != nil {
		return err
	}
	client, err := kube.New(os.Args[2], "test")
	if err != nil {
		return err
	}
	cfg.API, cfg.Keys, cfg.Logger = client, node.FileKeys{Root: cfg.Root}, log
	return node.Hold(ctx, cfg, h)
}

// program appends and syncs lines to a file, printing the count after each, until its stdin is
// closed. It then reads all lines back.
func program(path string) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	end := make(chan struct{})
	go func() {
		_, _ = os.Stdin.Read(make([]byte, 1))
		close(end)
	}()
	count := 0
	for {
		select {
		case <-end:
			return readBack(path, count)
		default:
		}
		if _, err := fmt.Fprintf(f, "line %d\n", count); err != nil {
			return err
		}
		if err := f.Sync(); err != nil {
			return err
		}
		count++
		fmt.Println(count)
	}
}

func readBack(path string, count int) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	lines := bufio.NewScanner(f)
	for i := range count {
		if want := fmt.Sprintf("line %d", i); !lines.Scan() || lines.Text() != want {
			return fmt.Errorf("line %d of %d is %q: %w", i, count, lines.Text(), lines.Err())
		}
	}
	fmt.Println("all there")
	return nil
}
