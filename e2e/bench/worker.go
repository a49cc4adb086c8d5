package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"time"

	"github.com/remora-storage/remora/e2e/bench/quorum"
)

// worker runs the subcommand `bench worker NAME ARGS`, which performs one task on a side. Tasks run
// in a child process so that bench can kill them and does not itself block on an unresponsive
// mount.
func worker(args []string) error {
	if len(args) != 2 {
		return fmt.Errorf("worker: got %d arguments, want 2; this subcommand is internal to bench", len(args))
	}
	switch args[0] {
	case "lay":
		return work(args[1], func(a fileArgs) (any, error) { return nil, ensureFile(a) })
	case "write":
		return work(args[1], func(a fileArgs) (any, error) { return write(a) })
	case "small-files":
		return work(args[1], func(a smallFilesArgs) (any, error) { return runSmallFiles(a) })
	case "operation":
		return work(args[1], func(a operationArgs) (any, error) { return nil, doOperation(a) })
	case "fill":
		return work(args[1], func(a emptyFilesArgs) (any, error) { return createEmptyFiles(a) })
	case "list":
		return work(args[1], func(a listArgs) (any, error) { return runList(a) })
	case "append":
		return work(args[1], func(a appendArgs) (any, error) { return runAppend(a) })
	case "quorum":
		return work(args[1], func(a quorum.Args) (any, error) { return runQuorum(a) })
	case "touch":
		return work(args[1], func(a touchArgs) (any, error) { return touch(a) })
	case "change":
		return work(args[1], func(a changeArgs) (any, error) { return nil, change(a) })
	case "shared":
		return work(args[1], func(a sharedArgs) (any, error) { return runShared(a) })
	case "shared-tree":
		return work(args[1], func(a treeRun) (any, error) { return runTree(a) })
	case "sync":
		return work(args[1], func(dirs []string) (any, error) { return nil, syncDirs(dirs) })
	}
	return fmt.Errorf("unknown worker %q", args[0])
}

// work decodes args as JSON, calls do and prints the result as JSON.
func work[A any](args string, do func(A) (any, error)) error {
	var a A
	if err := json.Unmarshal([]byte(args), &a); err != nil {
		return err
	}
	result, err := do(a)
	if err != nil {
		return err
	}
	return json.NewEncoder(os.Stdout).Encode(result)
}

// worker runs the named task in a worker process with a timeout of three minutes. It decodes the
// result into got unless got is nil.
func (b *bench) worker(ctx context.Context, name string, args, got any) error {
	return b.workerWithin(ctx, 3*time.Minute, name, args, got)
}

// longWorker is like worker, but with a timeout of twenty minutes.
func (b *bench) longWorker(ctx context.Context, name string, args, got any) error {
	return b.workerWithin(ctx, 20*time.Minute, name, args, got)
}

func (b *bench) workerWithin(ctx context.Context, limit time.Duration, name string, args, got any) error {
	encoded, err := json.Marshal(args)
	if err != nil {
		return err
	}
	out, err := b.run(ctx, limit, exec.Command("/proc/self/exe", "worker", name, string(encoded)))
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	if got == nil {
		return nil
	}
	return json.Unmarshal(out, got)
}
