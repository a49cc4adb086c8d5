package block

import (
	"errors"
	"fmt"
	"os/exec"
	"strings"
)

// tool is a command line of e2fsprogs or xfsprogs without the final device argument, and the Debian
// package that provides it.
type tool struct{ debian, command string }

// maxOutput is the number of bytes of a tool's output that are included in an error.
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
			// The output can name files, and a bundle redacts only quoted text.
			return fmt.Errorf("%s: %w: %q", args[0], err, strings.Join(strings.Fields(string(out)), " "))
		}
		return nil
	}
	return fmt.Errorf("%s is not installed; fix: apt-get install %s, or in a cluster use the image built by "+
		"`make image`, which includes it", args[0], t.debian)
}

// head is an io.Writer that keeps the first maxOutput bytes.
type head []byte

func (h *head) Write(p []byte) (int, error) {
	*h = append(*h, p[:min(len(p), maxOutput-len(*h))]...)
	return len(p), nil
}

// exitCode returns the exit code of a tool that exited with an error. The result is not positive if
// the tool succeeded, did not start or was killed.
func exitCode(err error) int {
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return exit.ExitCode()
	}
	return 0
}

// asCorruption gives the failure of a check tool the reason Damaged, unless the tool did not start
// or was killed.
func asCorruption(err error) error {
	if exitCode(err) > 0 {
		return &Error{Damaged, err.Error()}
	}
	return err
}
