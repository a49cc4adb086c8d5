// Package panics passes the panic of a goroutine to the goroutine that waits for it. A caller that
// recovers, such as the controller's pool of workers, then also covers the goroutines that its work
// starts.
package panics

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"sync/atomic"

	"golang.org/x/sync/errgroup"
)

// ErrPanic is wrapped by the error that Catch returns for a panic.
var ErrPanic = errors.New("the task panicked")

// Catch calls f, and turns its panic into an error with the stack.
func Catch(f func() error) (err error) {
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("%w: %v\n%s", ErrPanic, cause, debug.Stack())
		}
	}()
	return f()
}

// Group is like errgroup.Group, but Wait panics if a function has. The zero value is ready to use.
type Group struct {
	functions *errgroup.Group
	first     atomic.Pointer[error] // describes the first panic
}

// WithContext returns a Group whose context is canceled when a function fails or panics.
func WithContext(ctx context.Context) (*Group, context.Context) {
	functions, ctx := errgroup.WithContext(ctx)
	return &Group{functions: functions}, ctx
}

func (g *Group) group() *errgroup.Group {
	if g.functions == nil {
		g.functions = &errgroup.Group{}
	}
	return g.functions
}

// SetLimit limits the number of functions that run at once.
func (g *Group) SetLimit(n int) { g.group().SetLimit(n) }

// Go calls f in a new goroutine. The first call of a Group's methods must not be concurrent with
// another.
func (g *Group) Go(f func() error) {
	g.group().Go(func() (err error) {
		defer func() {
			if cause := recover(); cause != nil {
				err = fmt.Errorf("%v\n%s", cause, debug.Stack())
				g.first.CompareAndSwap(nil, new(err))
			}
		}()
		return f()
	})
}

// Wait waits for all functions, and returns the first error.
func (g *Group) Wait() error {
	err := g.group().Wait()
	if cause := g.first.Load(); cause != nil {
		panic(*cause)
	}
	return err
}
