package e2e

import (
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// TestKilledBeforeResponse kills the sidecar after it has applied a change but before it writes the
// FUSE response. The kernel resends the request, and the new sidecar must return the original
// result without applying the change again. TestRequestsHappenOnce and TestStorm hit this window by
// chance. This test hits it deterministically with ptrace, for each type of request.
func TestKilledBeforeResponse(t *testing.T) {
	t.Parallel()
	i := startOne(t)
	pid := i.served("db-0", 0)
	for n, c := range unansweredCalls() {
		t.Run(c.name, func(t *testing.T) {
			i := *i
			i.t = t
			dir := filepath.Join(i.mount("db-0"), strconv.Itoa(n))
			caller := i.worker("", "call", dir, strconv.Itoa(n)).dialog()
			caller.expect("prepared")
			tracer := i.worker("", "silence", strconv.Itoa(pid), strconv.Itoa(int(c.opcode))).dialog()
			tracer.expect("attached")
			tracer.send("go on")
			before := len(servedAgain.FindAllString(i.out.String(), -1))
			caller.send("call")
			tracer.ok(time.Minute)
			restarts := i.restarts(before + 1)
			pid = restarts[len(restarts)-1].pid
			err := caller.wait(time.Minute)
			require.NoError(t, err, caller.out.String())
		})
	}
}
