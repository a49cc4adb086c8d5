// Command kernels is the init process of the VMs that `make kernels` boots (hack/scripts/kernels).
// It loads the kernel modules, mounts the disk with the binaries, and checks the kernel features
// listed in docs/start/install.md. It writes one line per check to the console and then powers the
// VM off. The script passes flags on the kernel command line.
package main

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

const (
	disk       = "/disk"   // holds the binaries and the node's data
	sharedDisk = "/shared" // passed from one VM to the next
	dir        = disk + "/dev"
	volume     = dir + "/pods/db-0/data"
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

func (d *dev) checks(kills int) []check {
	return []check{
		{"mounting and writing to a volume", "", d.startAndWrite},
		{"I/O resumes after the sidecar is killed", "", func() (string, error) { return killSidecars(kills) }},
		{"mmap: pages that extend past EOF or contain a hole", "", all(d.startAndWrite, mapPunchedHole, mapPastEOF)},
		{"mmap: content and timestamps", "", all(d.startAndWrite, worker("map-tail", volume+"/map-tail"), worker("map-times", volume+"/map-times"))},
		{"mmap: an append during the writeback of its page", "", all(d.startAndWrite, appendDuringWriteback, appendBesideStores)},
		{"mmap: random operations beside an append (fsx)", "", all(d.startAndWrite, run(disk+"/fsx.test", "worker", "mappers", volume, "1 8 100"))},
		{"unnamed files (O_TMPFILE)", "6.1", makeUnnamed},
		{"nested containers (overlayfs on the volume)", "", worker("overlay", volume+"/overlay", "1")},
		{"node plugin mounts", "", run(disk+"/host.test", "-test.run", "^(TestShow|TestFlags|TestPathsStayBelow)$", "-test.timeout", "5m")},
		{"raw devices", "", run(disk+"/session.test", "-test.run", "^TestRaw", "-test.timeout", "5m")},
		{"ID-mapped mounts (hostUsers: false)", "6.12", worker("idmapped", volume+"/idmapped", disk+"/mapped")},
		{"I/O resumes without FUSE_NOTIFY_RESEND", "", func() (string, error) { return d.killWithoutResend(kills) }},
		{"sync and syncfs wait for a quorum", "", d.syncWaitsForQuorum},
		{"shared volumes: lookups, listings and opens are current", "", d.shared("share-changes", "share-rename", "share-create")},
		{"shared volumes: O_APPEND that is set after the open", "6.6", d.shared("share-append")},
		{"FUSE, ext4 and XFS volumes of the previous VMs", "", d.exchange},
	}
}

func main() {
	kills := flag.Int("kills", 20, "number of sidecar kills per check")
	only := flag.String("only", "", "run only the checks whose names contain this text")
	flag.Parse()
	err := errors.Join(prepare(), report(*kills, *only))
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
	errs = append(errs, mountDisk("/dev/vda", disk), mountDisk("/dev/vdb", sharedDisk),
		os.Setenv("PATH", "/bin"), os.Setenv("HOME", "/tmp"), loopback())
	return errors.Join(errs...)
}

func load(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	// ENODEV comes from an optional module for a feature that the emulated CPU lacks.
	err = unix.FinitModule(int(f.Fd()), "", 0)
	if err != nil && !errors.Is(err, unix.EEXIST) && !errors.Is(err, unix.ENODEV) {
		return fmt.Errorf("load %s: %w", path, err)
	}
	return nil
}

// mountDisk mounts a disk. It retries because the kernel detects the device asynchronously.
func mountDisk(device, at string) error {
	err := os.MkdirAll(at, 0o755)
	if err != nil {
		return err
	}
	for range 300 {
		if err = unix.Mount(device, at, "ext4", 0, ""); !errors.Is(err, unix.ENOENT) {
			break
		}
		time.Sleep(100 * time.Millisecond)
	}
	return os.NewSyscallError("mount "+device, err)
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

// report runs the checks and writes one line for each, in the format "check|name|result".
func report(kills int, only string) error {
	release := kernelRelease()
	fmt.Printf("\ncheck|page size|%d KiB\n", os.Getpagesize()>>10)
	var d dev
	for _, c := range d.checks(kills) {
		if !strings.Contains(c.name, only) {
			continue
		}
		detail, err := c.try()
		result := "yes" + detail
		if errors.Is(err, errNotBuilt) {
			result = "not run"
		} else if err != nil {
			fmt.Printf("kernels: %s: %v\n", c.name, err)
			result = "FAILED: " + lastLine(err)
			if c.since != "" && older(release, c.since) {
				result = "no: needs Linux " + c.since
			}
		}
		fmt.Printf("\ncheck|%s|%s\n", c.name, result)
	}
	fmt.Println("kernels: all checks ran")
	return d.stop()
}

func kernelRelease() string {
	var name unix.Utsname
	_ = unix.Uname(&name) // fails only for an invalid pointer
	return unix.ByteSliceToString(name.Release[:])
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
