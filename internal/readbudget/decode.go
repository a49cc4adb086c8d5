package readbudget

import (
	"context"
	"errors"
	"fmt"
)

const (
	// MaxEntries limits the entries of all lists in a document together. A few bytes of JSON can decode
	// to a large struct, so a limit on the size alone does not bound the memory. The densest document
	// that Remora writes, a manifest of 32 MiB, has fewer.
	MaxEntries = 1_200_000
	// EntryBytes is the size of the largest struct that a list entry decodes to.
	EntryBytes = 208

	maxDepth = 64
)

// ErrTooComplex means that a document exceeds MaxEntries, or is nested too deeply. Remora writes no such
// document.
var ErrTooComplex = errors.New("the document exceeds the limits of its format")

// Decode reserves the memory for decoding the JSON text, and then calls decode, which must not wait for
// I/O. After ErrTooComplex or an error of Hold, decode was not called.
func Decode(ctx context.Context, kind Kind, text []byte, decode func()) error {
	entries, err := countEntries(text)
	if err != nil {
		return err
	}
	a := accountOf(ctx)
	if a == nil {
		decode()
		return nil
	}
	bytes := int64(len(text)) + int64(entries)*EntryBytes
	if err := Hold(ctx, kind, bytes); err != nil {
		return err
	}
	return a.budget.decode(ctx, 2*bytes, decode) // a growing slice exists twice
}

// countEntries counts the entries of the lists in a JSON text, without allocating. An empty list counts
// as one entry. The result is meaningless for invalid JSON, which is rejected before it is decoded.
func countEntries(text []byte) (entries int, _ error) {
	var inList [maxDepth + 1]bool
	depth, inString := 0, false
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case inString && c == '\\':
			i++
		case c == '"':
			inString = !inString
		case inString:
		case c == '[' || c == '{':
			if depth++; depth > maxDepth {
				return 0, fmt.Errorf("%w: it is nested more than %d levels deep", ErrTooComplex, maxDepth)
			}
			if inList[depth] = c == '['; c == '[' {
				entries++
			}
		case c == ']' || c == '}':
			depth = max(depth-1, 0)
		case c == ',' && inList[depth]:
			entries++
		}
		if entries > MaxEntries {
			return 0, fmt.Errorf("%w: its lists have more than %d entries", ErrTooComplex, MaxEntries)
		}
	}
	return entries, nil
}
