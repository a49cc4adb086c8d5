package keeper

import (
	"slices"
	"strings"

	"github.com/landlock-lsm/go-landlock/landlock"
)

// Confine uses Landlock to restrict this process to the given directories and a few read-only
// system paths. This isolates the tenant processes, which all run as one user. If the kernel lacks
// the Landlock version of Linux 5.19, Confine returns an error and changes nothing.
func Confine(dirs ...string) error {
	rules := []landlock.Rule{
		landlock.RWDirs(dirs...).WithRefer().IgnoreIfMissing(),
		landlock.RODirs("/proc/self", "/proc/pressure", "/sys", "/etc").IgnoreIfMissing(),
		landlock.ROFiles("/proc/stat").IgnoreIfMissing(),
	}
	if landlock.V3.RestrictPaths(rules...) == nil { // version 3 also restricts truncate(2)
		return nil
	}
	return landlock.V2.RestrictPaths(rules...)
}

// tenantEnvironment returns the variables of the keeper that a tenant's process may inherit. It is
// an allowlist, because cloud identities, proxies and keeperEnv add credentials under many names.
func tenantEnvironment(environ []string) []string {
	return slices.DeleteFunc(slices.Clone(environ), func(variable string) bool {
		switch name, _, _ := strings.Cut(variable, "="); name {
		case "GOGC", "GOMAXPROCS", "GOMEMLIMIT", "GODEBUG", "GOTRACEBACK", "GORACE", "GOCOVERDIR",
			"PATH", "TMPDIR", "TZ", "POD_IP", "SSL_CERT_FILE", "SSL_CERT_DIR":
			return false
		default:
			return !strings.HasPrefix(name, "OTEL_") && !strings.HasPrefix(name, "REMORA_")
		}
	})
}
