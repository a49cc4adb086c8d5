package e2e

import (
	"os"
	"testing"

	"github.com/remora-storage/remora/e2e/supervisor"
)

// programs holds the paths of the binaries that the tests run. TestMain sets it once.
var programs supervisor.Programs

// TestMain builds the remora binary and runs the tests. With the arguments "worker NAME ARGS...",
// it runs that worker instead.
func TestMain(m *testing.M) {
	os.Exit(supervisor.Main(m, "e2e", "../cmd/remora", &programs, workers()))
}
