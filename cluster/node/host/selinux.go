package host

import (
	"fmt"
	"os"
	"regexp"
)

var selinuxfs = regexp.MustCompile(`(?m)^nodev\s+selinuxfs$`)

// SELinux tells whether it is switched on in this kernel, be it enforcing or not: only then there is its file system.
func SELinux() (bool, error) {
	b, err := os.ReadFile("/proc/filesystems")
	if err != nil {
		return false, fmt.Errorf("detect SELinux: %w", err)
	}
	return selinuxfs.Match(b), nil
}
