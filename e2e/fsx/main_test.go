package fsx

import (
	"flag"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/e2e/supervisor"
)

var (
	seeds  = flag.Int("seeds", 4, "number of seeds in TestFiles, TestLanes, TestMappers and their Ruler variants")
	ops    = flag.Int("ops", 500, "number of operations per seed")
	names  = flag.Int("names", 400, "number of operations per process in TestNames")
	rounds = flag.Int("rounds", 1, "number of rounds in TestNames")
	kills  = flag.Int("kills", 4,
		"maximum number of sidecar kills per test; every second batch or round has no kills")
	jobs     = flag.Int("jobs", 4, "number of concurrent processes in TestFiles")
	workTime = flag.Duration("work-time", 10*time.Minute, "timeout for one batch or round")
	firstArg = flag.Uint64("seed", 0, "first random seed; 0 picks one at random")
)

// programs holds the paths of the binaries that the tests run. TestMain sets it once.
var programs supervisor.Programs

// workers returns the workers by name. A worker runs as a child process, so that the test process
// never accesses a mount.
func workers() supervisor.Workers {
	all := supervisor.Workers{
		"exercise":     exercise,
		"verify":       verify,
		"drive":        drive,
		"sharelanes":   shareLanes,
		"verifylanes":  verifyLanes,
		"mappers":      runMappers,
		"mapper":       runMapper,
		"verifymapped": verifyMapped,
		"tree":         growTree,
		"sametree":     sameTree,
		"makeshared":   makeShared,
		"sameshared":   sameShared,
		"removein":     removeIn,
		"twonodes":     useOnTwoNodes,
	}
	for name, do := range all {
		all[name] = func(args []string) error {
			unix.Umask(0)
			return do(args)
		}
	}
	return all
}

// TestMain builds the remora binary and runs the tests. With the arguments "worker NAME ARGS...",
// it runs that worker instead.
func TestMain(m *testing.M) {
	os.Exit(supervisor.Main(m, "fsx", "../../cmd/remora", &programs, workers()))
}
