package e2e

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime"

	"golang.org/x/sys/unix"
)

// useOverlay mounts an overlayfs with its layers in dir, as container engines do. It removes,
// renames and replaces files of the lower layer, and checks the merged view before and after a
// remount.
func useOverlay(dir string, _ int) error {
	done := make(chan error)
	go func() {
		// The thread is never unlocked, so it exits with the goroutine. That also destroys its
		// mount namespace.
		runtime.LockOSThread()
		err := errors.Join(unix.Unshare(unix.CLONE_FS|unix.CLONE_NEWNS), unix.Mount("", "/", "", unix.MS_REC|unix.MS_SLAVE, ""))
		if err == nil {
			err = overlayIn(dir)
		}
		done <- err
	}()
	return <-done
}

func overlayIn(dir string) error {
	in := func(name string) string { return filepath.Join(dir, name) }
	for _, d := range []string{"lower/full", "lower/moved", "upper", "work", "all"} {
		if err := os.MkdirAll(in(d), 0o755); err != nil {
			return err
		}
	}
	err := errors.Join(write(in("lower/gone"), "1"), write(in("lower/old"), "2"), write(in("lower/full/gone"), "3"), write(in("lower/moved/file"), "4"))
	if err != nil {
		return err
	}
	options := fmt.Sprintf("lowerdir=%s,upperdir=%s,workdir=%s,redirect_dir=on,index=on,metacopy=on", in("lower"), in("upper"), in("work"))
	mount := func() error {
		return os.NewSyscallError("mount overlay", unix.Mount("overlay", in("all"), "overlay", 0, options))
	}
	if err := mount(); err != nil {
		return err
	}
	err = errors.Join(
		os.Remove(in("all/gone")),
		os.Rename(in("all/old"), in("all/new")),
		os.Chmod(in("all/new"), 0o600),
		os.RemoveAll(in("all/full")), os.Mkdir(in("all/full"), 0o755), write(in("all/full/new"), "5"),
		os.Rename(in("all/moved"), in("all/there")),
		checkOverlayContent(in("all")), unix.Unmount(in("all"), 0))
	if err != nil {
		return err
	}
	var st unix.Stat_t
	for _, name := range []string{"upper/gone", "upper/old", "upper/moved"} {
		err = errors.Join(err, unix.Lstat(in(name), &st), check(st.Mode == unix.S_IFCHR && st.Rdev == 0, "%s: no whiteout, but mode %o", name, st.Mode))
	}
	opaque := make([]byte, 8)
	n, errOpaque := unix.Getxattr(in("upper/full"), "trusted.overlay.opaque", opaque)
	err = errors.Join(err, errOpaque, check(string(opaque[:max(n, 0)]) == "y", "a replaced directory is not opaque"),
		mount(), checkOverlayContent(in("all")), unix.Unmount(in("all"), 0))
	for _, name := range []string{"lower", "upper", "work", "all"} {
		err = errors.Join(err, os.RemoveAll(in(name)))
	}
	return err
}

// directories matches the link count of a directory, which is ignored because overlayfs computes it
// differently.
var directories = regexp.MustCompile(`/\d+`)

func checkOverlayContent(all string) error {
	var got string
	for _, d := range []string{"", "full", "there"} {
		text, err := contentOf(filepath.Join(all, d))
		if err != nil {
			return err
		}
		got += text + ";"
	}
	const want = "full/ new=12 there/;new=15;file=14;"
	return check(directories.ReplaceAllString(got, "/") == want, "the overlay has %s, want %s", got, want)
}
