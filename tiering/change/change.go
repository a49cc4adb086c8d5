// Package change describes the differences between two snapshots, and streams them between processes.
package change

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
)

// Kind is the type of a Change.
type Kind string

// The kinds of changes. A rename appears as one removal and one addition.
const (
	Added    Kind = "added"
	Removed  Kind = "removed"
	Modified Kind = "modified" // written to, or replaced by another file
	Metadata Kind = "metadata" // only the mode, owner, extended attributes or file mtime changed
)

// Change is a path that differs between two snapshots.
type Change struct {
	Kind Kind   `json:"change"`
	Path string `json:"path"` // path from the root; directories end in a slash
}

// line is one JSON line of a stream of changes. The last line has Finished or Error set, so
// that a reader can detect a truncated stream.
type line struct {
	Kind     Kind   `json:"change,omitempty"`
	Path     []byte `json:"path,omitempty"` // bytes, because a file name need not be valid UTF-8
	Finished bool   `json:"finished,omitempty"`
	Error    string `json:"error,omitempty"`
}

// Write encodes the changes that diff reports, and then the outcome of diff, for Read.
// It returns only errors of w.
func Write(w io.Writer, diff func(report func(Change) error) error) error {
	e := json.NewEncoder(w)
	if err := diff(func(c Change) error { return e.Encode(line{Kind: c.Kind, Path: []byte(c.Path)}) }); err != nil {
		return e.Encode(line{Error: err.Error()})
	}
	return e.Encode(line{Finished: true})
}

// Read decodes the output of Write. It returns nil only if the list is complete.
func Read(r io.Reader, report func(Change) error) error {
	for d := json.NewDecoder(r); ; {
		var l line
		switch err := d.Decode(&l); {
		case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
			return fmt.Errorf("the list of changes is incomplete: %w; run the command again", io.ErrUnexpectedEOF)
		case err != nil || l.Finished:
			return err
		case l.Error != "":
			return errors.New(l.Error)
		}
		if err := report(Change{l.Kind, string(l.Path)}); err != nil {
			return err
		}
	}
}
