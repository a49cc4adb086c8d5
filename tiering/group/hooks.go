package group

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	semconv "go.opentelemetry.io/otel/semconv/v1.37.0"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/panics"
	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/webhook/spec"
)

func (s *Snapshot) runBefore(ctx context.Context) error {
	for _, h := range s.Hooks.Before {
		if err := s.runHook(ctx, "before", h); err != nil {
			return err
		}
	}
	return nil
}

// RunAfter runs all after hooks, even if ctx is canceled, because they may have to unlock a
// database. Take calls it. A process that takes over after a crash in Take must call it again.
func (s *Snapshot) RunAfter(ctx context.Context) (err error) {
	for _, h := range s.Hooks.After {
		err = errors.Join(err, s.runHook(context.WithoutCancel(ctx), "after", h))
	}
	return err
}

func (s *Snapshot) runHook(ctx context.Context, when string, h v1alpha1.Hook) error {
	limit := spec.HookTimeout(h)
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("timed out after %v", limit))
	defer cancel()
	var all panics.Group
	for _, p := range s.Pods {
		if p.idle() || h.Container != "" && !slices.Contains(p.Containers, h.Container) {
			continue
		}
		all.Go(func() error {
			var output tail
			err := telemetry.Step(ctx, "snapshot.hook."+when, func(ctx context.Context) error {
				return s.Runtime.Exec(ctx, p.Name, cmp.Or(h.Container, cmp.Or(p.Containers...)), h.Command, &output)
			}, semconv.K8SPodName(p.Name))
			if err = cmp.Or(context.Cause(ctx), err); err != nil {
				return fmt.Errorf("hook %s (%s) in pod %s: %w%s", when, h.Command[0], p.Name, err, output.quoted())
			}
			return nil
		})
	}
	return all.Wait()
}

// tail is a writer that keeps the last 300 bytes of a hook's output.
type tail struct {
	mu   sync.Mutex
	text []byte
}

func (t *tail) Write(p []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.text = append(t.text, p...)
	t.text = t.text[max(0, len(t.text)-300):]
	return len(p), nil
}

func (t *tail) quoted() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.text) == 0 {
		return ""
	}
	return fmt.Sprintf("; output: %q", bytes.TrimSpace(t.text))
}
