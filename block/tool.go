package block

import (
	"errors"
	"fmt"
	"os/exec"
	"strings"
)

// tool is a command of e2fsprogs or xfsprogs, without its last argument, the device.
type tool struct{ debian, command string }

// maxOutput is how much of a tool's output goes into an error.
const maxOutput = 600

func (t tool) run(device string) error {
	args := append(strings.Fields(t.command), device)
	for _, dir := range []string{"", "/usr/sbin/", "/sbin/"} {
		path, err := exec.LookPath(dir + args[0])
		if err != nil {
			continue
		}
		var out head
		cmd := exec.Command(path, args[1:]...)
		cmd.Env, cmd.Stdout, cmd.Stderr = []string{"LC_ALL=C"}, &out, &out
		if err := cmd.Run(); err != nil {
			return fmt.Errorf("%s: %w: %s", args[0], err, strings.Join(strings.Fields(string(out)), " "))
		}
		return nil
	}
	return fmt.Errorf("%s is not installed; fix: apt-get install %s, or in a cluster use the image built by "+
		"`make image`, which includes it", args[0], t.debian)
}

// head keeps the beginning of what is written to it.
type head []byte

func (h *head) Write(p []byte) (int, error) {
	*h = append(*h, p[:min(len(p), maxOutput-len(*h))]...)
	return len(p), nil
}

// exitCode is that of a tool which ended by itself with an error; else it is not positive.
func exitCode(err error) int {
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return exit.ExitCode()
	}
	return 0
}

// asDamage takes the failure of a checker for its verdict, unless it did not run or was killed.
func asCorruption(err error) error {
	if exitCode(err) > 0 {
		return &Error{Damaged, err.Error()}
	}
	return err
}
