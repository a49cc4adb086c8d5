package host

import (
	"fmt"
	"os"
	"regexp"
	"strings"

	"golang.org/x/sys/unix"
)

var selinuxfs = regexp.MustCompile(`(?m)^nodev\s+selinuxfs$`)

// SELinux reports whether SELinux is enabled, in enforcing or permissive mode. The kernel lists
// selinuxfs only in that case.
func SELinux() (bool, error) {
	b, err := os.ReadFile("/proc/filesystems")
	if err != nil {
		return false, fmt.Errorf("detect SELinux: %w", err)
	}
	return selinuxfs.Match(b), nil
}

// SELinuxLevel returns the level of a directory's label, such as s0:c1,c2, or "" if it has no label.
func (d *Dir) SELinuxLevel() string {
	label := make([]byte, 1024)
	n, err := unix.Getxattr(fmt.Sprint("/proc/self/fd/", d.fd()), "security.selinux", label)
	if parts := strings.SplitN(string(label[:max(n, 0)]), ":", 4); err == nil && len(parts) == 4 {
		return strings.TrimRight(parts[3], "\x00")
	}
	return ""
}
