// Package progress shows the phase and elapsed time of a long command on one self-overwriting line.
// It writes nothing unless the command's standard error is a terminal.
package progress

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/remora-storage/remora/internal/plain"
	"github.com/remora-storage/remora/sidecar/status"
)

const (
	redrawEvery = 250 * time.Millisecond // a command that ends sooner shows no progress
	eraseLine   = "\r\x1b[K"
)

// Line is the progress line of a command. It is safe for concurrent use. A nil Line shows nothing.
type Line struct {
	terminal   io.Writer
	downloaded atomic.Uint64

	mu      sync.Mutex // guards the fields below and all output
	phase   string
	visible bool
	midLine bool // the command has written part of a line, which drawing would erase
}

type contextKey struct{}

// From returns the Line of the command that ctx belongs to, or nil.
func From(ctx context.Context) *Line {
	l, _ := ctx.Value(contextKey{}).(*Line)
	return l
}

// Wrap makes c show progress while its RunE runs, starting with the given phase. It returns c.
func Wrap(c *cobra.Command, phase string) *cobra.Command {
	run := c.RunE
	c.RunE = func(c *cobra.Command, args []string) error {
		if f, ok := plain.Raw(c.ErrOrStderr()).(*os.File); ok && term.IsTerminal(int(f.Fd())) {
			stop := start(c, phase, func() int {
				columns, _, _ := term.GetSize(int(f.Fd())) // 0 if the size is unknown
				return cmp.Or(max(columns, 0), 80)
			})
			defer stop()
		}
		return run(c, args)
	}
	return c
}

// start draws the line until stop is called, and makes the output of c erase the line first.
func start(c *cobra.Command, phase string, columns func() int) (stop func()) {
	l := &Line{terminal: plain.Raw(c.ErrOrStderr()), phase: phase}
	c.SetOut(erasingWriter{l, c.OutOrStdout()})
	c.SetErr(erasingWriter{l, c.ErrOrStderr()})
	c.SetContext(context.WithValue(c.Context(), contextKey{}, l))
	ctx, cancel := context.WithCancel(c.Context())
	var drawing sync.WaitGroup
	drawing.Go(func() {
		for began := time.Now(); ; {
			select {
			case <-time.After(redrawEvery):
				l.draw(time.Since(began), columns())
			case <-ctx.Done():
				l.mu.Lock()
				defer l.mu.Unlock()
				l.erase()
				return
			}
		}
	})
	return func() {
		cancel()
		drawing.Wait()
	}
}

// SetPhase replaces the description of what the command is doing.
func (l *Line) SetPhase(phase string) {
	if l != nil {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.phase = plain.Line(phase)
	}
}

// AddDownloaded counts n bytes that were read from the bucket.
func (l *Line) AddDownloaded(n int) {
	if l != nil {
		l.downloaded.Add(uint64(n))
	}
}

func (l *Line) draw(elapsed time.Duration, columns int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.midLine {
		return
	}
	text := l.phase
	if n := l.downloaded.Load(); n >= 1<<20 { // smaller amounts are catalog lookups
		text += ", " + status.FormatBytes(n) + " downloaded"
	}
	text += fmt.Sprintf(" (%v)", elapsed.Truncate(time.Second))
	// A line that wraps could not be erased.
	fmt.Fprint(l.terminal, eraseLine, strings.ToValidUTF8(text[:min(len(text), columns-1)], ""))
	l.visible = true
}

// erase requires l.mu.
func (l *Line) erase() {
	if l.visible {
		fmt.Fprint(l.terminal, eraseLine)
		l.visible = false
	}
}

// erasingWriter erases the progress line before each write.
type erasingWriter struct {
	line *Line
	to   io.Writer
}

func (w erasingWriter) Write(p []byte) (int, error) {
	w.line.mu.Lock()
	defer w.line.mu.Unlock()
	if len(p) > 0 {
		w.line.erase()
		w.line.midLine = p[len(p)-1] != '\n'
	}
	return w.to.Write(p)
}
