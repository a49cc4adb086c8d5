// Package selftest implements `kubectl remora selftest`, which tries Remora on the user's own nodes.
//
//  1. It finds the nodes that can take replicas of the class (plan.go).
//  2. It runs a probe on each of them, which measures the disk and the links (hardware.go).
//  3. It writes a volume, kills the sidecar, moves the pod, and restores a snapshot (volume.go).
//  4. It deletes everything that it has created, even if it was interrupted (sandbox.go).
//
// A stage runs only if the earlier ones found nothing that stops volumes.
package selftest

import (
	"context"
	"errors"
	"fmt"
	"time"

	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/cmd/internal/progress"
	"github.com/remora-storage/remora/internal/cluster/controller/reader"
	"github.com/remora-storage/remora/internal/finding"
)

// Config holds the settings of a self-test.
type Config struct {
	REST         *rest.Config
	StorageClass string
	// StepTimeout limits each step, such as the start of a pod.
	StepTimeout time.Duration
	// Report receives each result as soon as it is known.
	Report func(finding.Finding)
}

// ErrFailed means that a finding has the level Stops.
var ErrFailed = errors.New(`the self-test has failed; see the findings marked "stops"`)

// test is one run.
type test struct {
	Config
	objects client.Client
	plan    plan
	box     *sandbox
	failed  bool
}

// Run runs the self-test. When ctx is canceled, Run still cleans up before it returns.
func Run(ctx context.Context, cfg Config) (err error) {
	t := &test{Config: cfg}
	if t.objects, err = reader.NewClient(cfg.REST); err != nil {
		return err
	}
	if t.plan, err = t.makePlan(ctx); err != nil {
		return err
	}
	if t.report(t.plan.judgeNodes()); t.failed {
		return ErrFailed
	}
	if t.box, err = newSandbox(t.objects, cfg.REST, t.plan); err != nil {
		return err
	}
	defer func() {
		progress.From(ctx).SetPhase("cleaning up")
		if ctx.Err() != nil {
			err = errors.New("interrupted")
		}
		err = errors.Join(err, t.cleanUp(context.WithoutCancel(ctx)))
	}()
	if err := t.box.create(ctx); err != nil {
		return err
	}
	if measured := t.measureHardware(ctx); !t.failed {
		t.tryVolume(ctx, measured)
	}
	if t.failed {
		return ErrFailed
	}
	return nil
}

func (t *test) report(all ...finding.Finding) {
	for _, f := range all {
		t.failed = t.failed || f.Level == finding.Stops
		t.Report(f)
	}
}

// step runs one step unless the test has failed, and reports its result. An empty result is not reported.
func (t *test) step(ctx context.Context, about, phase string, run func(context.Context) (result string, _ error)) {
	if t.failed || ctx.Err() != nil {
		return
	}
	progress.From(ctx).SetPhase(phase)
	limited, cancel := context.WithTimeout(ctx, t.StepTimeout)
	defer cancel()
	switch result, err := run(limited); {
	case ctx.Err() != nil:
		t.failed = true
	case err != nil:
		if limited.Err() != nil {
			err = fmt.Errorf("not finished within %v (--step-timeout): %w", t.StepTimeout, err)
		}
		t.report(finding.Finding{Level: finding.Stops, About: about, Text: phase + ": " + err.Error() + t.box.warnings(ctx),
			Fix: "follow the events above, and run kubectl remora doctor"})
	case result != "":
		t.report(finding.Finding{Level: finding.Fine, About: about, Text: result})
	}
}

func (t *test) cleanUp(ctx context.Context) error {
	if !t.box.exists {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, max(t.StepTimeout, 3*time.Minute))
	defer cancel()
	if err := t.box.remove(ctx); err != nil {
		return fmt.Errorf("clean up: %w; fix: run kubectl remora doctor, and then kubectl delete namespace %s", err, t.box.name)
	}
	t.report(finding.Finding{Level: finding.Fine, About: "cleanup", Text: "namespace " + t.box.name + " and its data are deleted"})
	return nil
}

// formatLatency rounds a duration to about three digits.
func formatLatency(d time.Duration) string {
	if d >= 100*time.Millisecond {
		return fmt.Sprintf("%d ms", d.Milliseconds())
	}
	return fmt.Sprintf("%.2f ms", d.Seconds()*1000)
}
