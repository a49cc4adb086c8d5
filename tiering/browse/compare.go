package browse

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/remora-storage/remora/cachefs"
)

// Compare runs Diff on two stored snapshots, each given by name or number. It refuses a snapshot
// that is waiting for upload, because a slow report would keep the replica's frozen state in use.
func (b *Browser) Compare(ctx context.Context, older, newer string, report func(Change) error) error {
	with := func(name string, read func(cachefs.Image) error) error {
		s, err := b.Find(ctx, name)
		if err != nil {
			return err
		} else if s.Number == 0 {
			return fmt.Errorf("snapshot @%s is not in the bucket yet; retry when its upload has finished", name)
		}
		return b.Read(ctx, s, read)
	}
	return with(older, func(from cachefs.Image) error {
		return with(newer, func(to cachefs.Image) error { return Diff(ctx, from, to, report) })
	})
}

// changeLine is one JSON line of a stream of changes. The last line has Finished or Error set, so
// that a reader can detect a truncated stream.
type changeLine struct {
	Kind     Kind   `json:"change,omitempty"`
	Path     []byte `json:"path,omitempty"` // bytes, because a file name need not be valid UTF-8
	Finished bool   `json:"finished,omitempty"`
	Error    string `json:"error,omitempty"`
}

// WriteChanges encodes the changes that diff reports, and then the outcome of diff, for ReadChanges.
// It returns only errors of w.
func WriteChanges(w io.Writer, diff func(report func(Change) error) error) error {
	e := json.NewEncoder(w)
	if err := diff(func(c Change) error { return e.Encode(changeLine{Kind: c.Kind, Path: []byte(c.Path)}) }); err != nil {
		return e.Encode(changeLine{Error: err.Error()})
	}
	return e.Encode(changeLine{Finished: true})
}

// ReadChanges decodes the output of WriteChanges. It returns nil only if the list is complete.
func ReadChanges(r io.Reader, report func(Change) error) error {
	for d := json.NewDecoder(r); ; {
		var line changeLine
		switch err := d.Decode(&line); {
		case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
			return fmt.Errorf("the list of changes is incomplete: %w; run the command again", io.ErrUnexpectedEOF)
		case err != nil || line.Finished:
			return err
		case line.Error != "":
			return errors.New(line.Error)
		}
		if err := report(Change{line.Kind, string(line.Path)}); err != nil {
			return err
		}
	}
}
