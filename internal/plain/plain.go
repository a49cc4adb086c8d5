// Package plain keeps the text of tenants from acting on a terminal, or from passing for Remora's own
// output. Such text comes from annotations, events, sidecars, logs, buckets and the names of files.
//
//   - A Writer escapes every character that a terminal would act on, except newlines and tabs. All commands
//     print through one.
//   - Only the code that formats a line knows which newlines and tabs are its own. Fprintf therefore
//     keeps those of its format, and none of its arguments.
package plain

import (
	"fmt"
	"io"
	"strings"
	"sync"
	"unicode"
	"unicode/utf8"
)

// Text escapes control characters other than newlines and tabs, bidirectional controls, Unicode's line
// separators and invalid UTF-8. The escapes are those of JSON, so JSON keeps its meaning.
func Text(s string) string {
	var b strings.Builder
	for s != "" {
		r, size := utf8.DecodeRuneInString(s)
		switch {
		case r == utf8.RuneError && size == 1:
			fmt.Fprintf(&b, `\x%02x`, s[0])
		case r != '\n' && r != '\t' && unicode.In(r, unicode.Cc, unicode.Bidi_Control, unicode.Zl, unicode.Zp):
			fmt.Fprintf(&b, `\u%04x`, r)
		default:
			b.WriteString(s[:size])
		}
		s = s[size:]
	}
	return b.String()
}

// Line is like Text, and replaces newlines and tabs with spaces.
func Line(s string) string {
	return strings.ReplaceAll(strings.ReplaceAll(Text(s), "\n", " "), "\t", " ")
}

// Fprintf is like fmt.Fprintf, and applies Line to each formatted argument. It does not support %T or *.
func Fprintf(w io.Writer, format string, args ...any) (int, error) {
	if false {
		_ = fmt.Sprintf(format, args...) // makes go vet check the callers
	}
	lines := make([]any, len(args))
	for i, arg := range args {
		lines[i] = line{arg}
	}
	return fmt.Fprintf(w, format, lines...)
}

type line struct{ value any }

// Format implements fmt.Formatter.
func (l line) Format(f fmt.State, verb rune) {
	fmt.Fprint(f, Line(fmt.Sprintf(fmt.FormatString(f, verb), l.value)))
}

// Writer applies Text to a stream. It is safe for concurrent use.
type Writer struct {
	to io.Writer

	mu      sync.Mutex
	partial string // the start of a character that the next write may complete
}

// NewWriter returns a Writer that writes to w.
func NewWriter(w io.Writer) *Writer { return &Writer{to: w} }

// Write implements io.Writer.
func (w *Writer) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	s := w.partial + string(p)
	end := max(0, len(s)-utf8.UTFMax+1)
	for end < len(s) && utf8.FullRuneInString(s[end:]) {
		end++
	}
	w.partial = s[end:]
	if _, err := io.WriteString(w.to, Text(s[:end])); err != nil {
		return 0, err
	}
	return len(p), nil
}

// Raw returns the destination of w if that is a Writer, and otherwise w. It is for Remora's own control
// sequences, and for data that must arrive unchanged.
func Raw(w io.Writer) io.Writer {
	if escaping, ok := w.(*Writer); ok {
		return escaping.to
	}
	return w
}
