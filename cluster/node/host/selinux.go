package host

import (
	"fmt"
	"os"
	"regexp"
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
