package keeper

import (
	"github.com/landlock-lsm/go-landlock/landlock"
)

// Confine leaves this process no files but those in the folders, and what every program reads: all tenants'
// processes have one user. An error: the kernel has no Landlock of Linux 5.19, and nothing has changed.
func Confine(dirs ...string) error {
	rules := []landlock.Rule{
		landlock.RWDirs(dirs...).WithRefer(),
		landlock.RODirs("/proc/self", "/proc/pressure", "/sys", "/etc").IgnoreIfMissing(),
		landlock.ROFiles("/proc/stat").IgnoreIfMissing(),
	}
	if landlock.V3.RestrictPaths(rules...) == nil { // which knows truncate(2), too
		return nil
	}
	return landlock.V2.RestrictPaths(rules...)
}
