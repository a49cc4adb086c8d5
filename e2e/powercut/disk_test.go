package powercut

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// recorder controls the child process that serves a simulated disk and records its writes.
type recorder struct {
	dir      string
	cmd      *exec.Cmd
	commands io.WriteCloser
	lines    *json.Decoder
	ended    chan error
}

// startRecorder starts a disk server for dir/disk.img.
func startRecorder(t testing.TB, dir string) *recorder {
	r := &recorder{dir: dir, ended: make(chan error, 1)}
	r.cmd = exec.Command("/proc/self/exe")
	r.cmd.Env = append(os.Environ(), roleEnv+"=disk", baseEnv+"="+dir)
	r.cmd.Stderr = os.Stderr
	var err error
	r.commands, err = r.cmd.StdinPipe()
	require.NoError(t, err)
	out, err := r.cmd.StdoutPipe()
	require.NoError(t, err)
	r.lines = json.NewDecoder(out)
	require.NoError(t, r.cmd.Start())
	t.Cleanup(func() { _ = r.stop() })
	_, err = r.report()
	require.NoError(t, err)
	return r
}

func (r *recorder) report() (diskReport, error) {
	var response diskReport
	err := r.lines.Decode(&response)
	return response, err
}

func (r *recorder) send(t testing.TB, o diskCommand) diskReport {
	require.NoError(t, json.NewEncoder(r.commands).Encode(o))
	response, err := r.report()
	require.NoError(t, err)
	return response
}

// file returns the path of the simulated disk, to be attached to a loop device.
func (r *recorder) file() string { return filepath.Join(r.dir, "fuse", "disk.img") }

// logFile returns the path of the disk log. The file's length is the current log position.
func (r *recorder) logFile() string { return filepath.Join(r.dir, "log") }

// stop stops the disk server. Any further I/O to the disk fails.
func (r *recorder) stop() error {
	if r.cmd == nil {
		return nil
	}
	cmd := r.cmd
	r.cmd = nil
	err := r.commands.Close()
	killer := time.AfterFunc(limit, func() { _ = cmd.Process.Kill() })
	defer killer.Stop()
	err = errors.Join(err, cmd.Wait())
	// The server has either removed its FUSE mount or left a dead mount behind.
	if uerr := unix.Unmount(filepath.Join(r.dir, "fuse"), unix.MNT_DETACH); uerr != nil && !errors.Is(uerr, unix.EINVAL) {
		err = errors.Join(err, fmt.Errorf("unmount the disk: %w", uerr))
	}
	return err
}
