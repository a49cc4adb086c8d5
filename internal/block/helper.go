package block

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"syscall"
	"time"
)

// HelperCommand is the subcommand that runs a helper. A binary that uses this package must call
// RunHelper when it is started with this argument.
const HelperCommand = "block-helper"

const (
	helperLimit = time.Hour       // timeout of one operation; a full check of a large ext4 is the slowest
	killLimit   = 5 * time.Second // how long to wait for a killed helper to exit
)

// job is the JSON input of a helper, which responds with a reply. Freeze replies twice: once when
// the file system is frozen, and again when it is thawed after the input is closed.
type job struct {
	Request
	Target string `json:"target"`
	Raw    bool   `json:"raw,omitempty"`
}

// reply is the result of a job.
type reply struct {
	Failure *Error `json:"failure,omitempty"`
	Usage   Usage  `json:"usage,omitzero"`
}

// RunHelper is the main function of a helper process. It reads one job from in, runs it, and writes
// the result to out.
func RunHelper(in io.Reader, out io.Writer) error {
	var j job
	if err := json.NewDecoder(in).Decode(&j); err != nil {
		return fmt.Errorf("read the job from the holder: %w", err)
	}
	replies := json.NewEncoder(out)
	if j.Raw {
		return replies.Encode(reply{Failure: AsError(j.runRaw())})
	}
	var usage Usage
	var err error
	switch j.Op {
	case Format:
		err = j.format()
	case Mount:
		err = j.mount()
	case Unmount:
		err = j.unmount()
	case opCheck:
		err = j.check()
	case Freeze:
		err = freeze(j.Target, in, func() error { return replies.Encode(reply{}) })
	case Thaw:
		err = ifMounted(j.Target, thaw)
	case Sync:
		err = ifMounted(j.Target, syncfs)
	case opWriteBack:
		err = writeBack(j.Target)
	case opTrim:
		err = ifMounted(j.Target, trim)
	case opUsage:
		usage, err = measure(j.Target)
	default:
		err = fmt.Errorf("unknown operation %q", j.Op)
	}
	return replies.Encode(reply{AsError(err), usage})
}

// helper is a running helper process. It has its own process group, shared with the tools that it
// starts.
type helper struct {
	op      Op
	input   io.Closer
	replies chan *Error // closed when the process has exited
	cancel  context.CancelFunc
	ended   chan struct{}
	exit    error // set before replies is closed
	usage   Usage // result of opUsage; set before ended is closed
}

func startHelper(j job) (*helper, error) {
	// The helper must outlive the request that started it.
	ctx, cancel := context.WithTimeout(context.Background(), helperLimit)
	cmd := exec.CommandContext(ctx, "/proc/self/exe", HelperCommand)
	cmd.Args[0], cmd.Dir, cmd.Stderr = "remora", "/", os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	err := errors.Join(inErr, outErr)
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		cancel()
		return nil, fmt.Errorf("%s: start the helper process: %w", j.Op, err)
	}
	h := &helper{op: j.Op, input: in, replies: make(chan *Error, 2), cancel: cancel, ended: make(chan struct{})}
	sent := json.NewEncoder(in).Encode(j) // never blocks, because the job fits in the pipe buffer
	go func() {
		defer cancel()
		lines := json.NewDecoder(out)
		for range cap(h.replies) {
			var r reply
			if lines.Decode(&r) == nil {
				h.usage = r.Usage
				h.replies <- r.Failure
			}
		}
		h.exit = errors.Join(sent, cmd.Wait(), ctx.Err())
		close(h.replies)
		close(h.ended)
	}()
	return h, nil
}

func (h *helper) nextReply() error {
	switch nextReply, ok := <-h.replies; {
	case !ok:
		return errors.Join(fmt.Errorf("%s: the helper process exited without a reply", h.op), h.exit)
	case nextReply != nil:
		return nextReply
	}
	return nil
}

// finish closes the helper's input, waits until the helper has exited and released its files, and
// returns its last reply.
func (h *helper) finish() error {
	_ = h.input.Close() // the helper may have exited already
	<-h.ended
	return h.nextReply()
}

func (h *helper) kill() {
	h.cancel()
	select {
	case <-h.ended:
	case <-time.After(killLimit):
	}
}
