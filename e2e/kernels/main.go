// Command kernels is the init process of the VMs that `make kernels` boots (hack/scripts/kernels).
// It loads the kernel modules, mounts the disk with the binaries, and checks the kernel features
// listed in docs/install.md. It writes one line per check to the second serial port and then
// powers the VM off.
package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

const (
	results = "/dev/ttyS1"
	disk    = "/disk" // holds the binaries and the node's data
	dir     = disk + "/dev"
	volume  = dir + "/pods/db-0/data"
)

// checkTimeout limits each check. It is long because an emulated CPU on a busy host is slow.
const checkTimeout = 10 * time.Minute

// check is one row of the result table. On success, the string that try returns is printed after
// "yes".
type check struct {
	name  string
	since string // first kernel version with the feature; "" if all versions must support it
	try   func() (string, error)
}

func (d *dev) checks() []check {
	return []check{
		{"mounting and writing to a volume", "", d.start},
		{"I/O resumes after the sidecar is killed", "", killSidecars},
		{"mmap: content and timestamps", "", all(worker("map-tail", volume+"/map-tail"), worker("map-times", volume+"/map-times"))},
		{"unnamed files (O_TMPFILE)", "6.1", makeUnnamed},
		{"nested containers (overlayfs on the volume)", "", worker("overlay", volume+"/overlay", "1")},
		{"node plugin mounts", "", run(disk+"/host.test", "-test.run", "^(TestShow|TestFlags|TestPathsStayBelow)$", "-test.timeout", "5m")},
		{"ID-mapped mounts (hostUsers: false)", "6.12", worker("idmapped", volume+"/idmapped", disk+"/mapped")},
	}
}

func main() {
	err := errors.Join(prepare(), report())
	if err != nil {
		fmt.Println("kernels:", err)
	}
	unix.Sync()
	fmt.Println("kernels: power off:", unix.Reboot(unix.LINUX_REBOOT_CMD_POWER_OFF))
	select {} // the kernel panics if init exits
}

func prepare() error {
	var errs []error
	for _, m := range []struct{ fs, at string }{{"proc", "/proc"}, {"sysfs", "/sys"}, {"devtmpfs", "/dev"}, {"tmpfs", "/tmp"}} {
		errs = append(errs, os.MkdirAll(m.at, 0o755), unix.Mount(m.fs, m.at, m.fs, 0, ""))
	}
	modules, err := filepath.Glob("/modules/*") // the file names sort in dependency order
	errs = append(errs, err)
	for _, path := range modules {
		errs = append(errs, load(path))
	}
	errs = append(errs, os.MkdirAll(disk, 0o755), mountDisk(), os.Setenv("PATH", "/bin"), os.Setenv("HOME", "/tmp"), loopback())
	return errors.Join(errs...)
}

func load(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := unix.FinitModule(int(f.Fd()), "", 0); err != nil && !errors.Is(err, unix.EEXIST) {
		return fmt.Errorf("load %s: %w", path, err)
	}
	return nil
}

// mountDisk mounts the disk. It retries because the kernel detects the device asynchronously.
func mountDisk() error {
	var err error
	for range 300 {
		if err = unix.Mount("/dev/vda", disk, "ext4", 0, ""); !errors.Is(err, unix.ENOENT) {
			break
		}
		time.Sleep(100 * time.Millisecond)
	}
	return os.NewSyscallError("mount /dev/vda", err)
}

// loopback brings up the loopback interface.
func loopback() error {
	s, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(s)
	lo, err := unix.NewIfreq("lo")
	if err != nil {
		return err
	}
	lo.SetUint16(unix.IFF_UP | unix.IFF_RUNNING)
	return unix.IoctlIfreq(s, unix.SIOCSIFFLAGS, lo)
}

// report runs the checks and writes one line for each, in the format "name|result".
func report() error {
	port, err := os.OpenFile(results, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer port.Close()
	var name unix.Utsname
	if err := unix.Uname(&name); err != nil {
		return err
	}
	release := unix.ByteSliceToString(name.Release[:])
	var d dev
	for _, c := range d.checks() {
		detail, err := c.try()
		result := "yes" + detail
		if err != nil {
			fmt.Printf("kernels: %s: %v\n", c.name, err)
			result = "FAILED: " + lastLine(err)
			if c.since != "" && older(release, c.since) {
				result = "no: needs Linux " + c.since
			}
		}
		if _, err := fmt.Fprintf(port, "%s|%s\n", c.name, result); err != nil {
			return err
		}
	}
	return d.stop()
}

func lastLine(err error) string {
	lines := strings.Split(strings.TrimSpace(err.Error()), "\n")
	return strings.ReplaceAll(lines[len(lines)-1], "|", "/")
}

func older(release, than string) bool {
	number := func(s string) []int {
		var major, minor int
		// Both inputs are well-formed: they come from uname and from the list of checks.
		_, _ = fmt.Sscanf(s, "%d.%d", &major, &minor)
		return []int{major, minor}
	}
	return slices.Compare(number(release), number(than)) < 0
}
