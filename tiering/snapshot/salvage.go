package snapshot

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/tiering/restore"
)

// File names used in a volume that was restored with data loss. If a name is taken, a number is
// appended.
const (
	// DamagedSuffix is appended to every name of a file that has lost data, so that applications
	// fail instead of reading zeros.
	DamagedSuffix = ".remora-damaged"
	// LossReport is the file in the root directory that lists the lost ranges.
	LossReport = "REMORA-DATA-LOSS.txt"
)

// salvage turns a store with absent blocks into a complete one. It acts as the volume's next
// owner and changes the store through the file system, which keeps all counters consistent:
//
//  1. The content of deleted and truncated files is freed.
//  2. Each lost range becomes a hole.
//  3. Unless the volume is a block volume, the affected files are renamed and listed in LossReport.
//
// The caller makes the result durable.
func (p *Place) salvage(ctx context.Context, to *store.Store, loss *restore.DataLossError) error {
	_, isBlock, err := to.Get(meta.XattrKey(meta.Root, meta.XattrDisk))
	if err != nil {
		return err
	}
	fs, err := p.openAsNextOwner(ctx, to)
	if err != nil {
		return err
	}
	defer fs.Close()
	if err := fs.FinishOrphans(); err != nil {
		return fmt.Errorf("free the content of deleted files: %w", err)
	}
	for _, f := range loss.Files {
		if err := ctx.Err(); err != nil {
			return err
		}
		for _, r := range f.Ranges {
			const punch = cachefs.FallocPunchHole | cachefs.FallocKeepSize
			if err := fs.Fallocate(&cachefs.Caller{}, f.Ino, punch, r.Offset, r.Length); err != nil {
				return fmt.Errorf("discard bytes %v of inode %d: %w", r, f.Ino, err)
			}
		}
	}
	if isBlock || len(loss.Files) == 0 {
		return nil
	}
	if err := renameDamaged(fs, loss.Files); err != nil {
		return err
	}
	return writeLossReport(fs, loss)
}

func (p *Place) openAsNextOwner(ctx context.Context, to *store.Store) (*cachefs.FS, error) {
	last := to.Position().Acceptance
	name := record.Name{Epoch: last.Epoch + 1, Incarnation: last.Incarnation + 1}
	salt := make([]byte, 8+seal.SaltSize)
	meta.PutEpoch(salt, name.Epoch)
	if _, err := io.ReadFull(p.Rand, salt[8:]); err != nil {
		return nil, fmt.Errorf("generate a salt: %w", err)
	}
	log := &directLog{to: to}
	owner := &record.Record{Kind: record.Owner, Name: name, Time: time.Now().UnixNano(),
		Muts: []record.Mutation{{Key: meta.SaltKey(uint32(name.Incarnation)), Value: salt}}}
	if err := log.Append(owner, telemetry.SpanRef{}); err != nil {
		return nil, err
	}
	const unlimited = 1 << 60 // the report must also fit in a volume that is full
	return cachefs.Open(ctx, cachefs.Config{Log: log, State: to, Keys: p.Keys, Epoch: name.Epoch,
		Incarnation: name.Incarnation, NewSession: true, Size: unlimited, Now: time.Now, Logger: p.Logger}, false)
}

func renameDamaged(fs *cachefs.FS, files []restore.LostFile) error {
	for _, f := range files {
		for _, l := range f.Links {
			err := withFreeName(l.Name, DamagedSuffix, func(name string) error {
				return fs.Rename(&cachefs.Caller{}, l.Dir, l.Name, l.Dir, name, cachefs.RenameNoReplace)
			})
			if err != nil {
				return fmt.Errorf("rename inode %d: %w", f.Ino, err)
			}
		}
	}
	return nil
}

func writeLossReport(fs *cachefs.FS, loss *restore.DataLossError) error {
	var text bytes.Buffer
	fmt.Fprintf(&text, "# This volume was restored with data loss: %s.\n"+
		"# The ranges below read as zeros, and %s was appended to the name of each file.\n",
		loss.Summary(), DamagedSuffix)
	for _, cause := range loss.Causes {
		fmt.Fprintf(&text, "# Cause: %s\n", strings.ReplaceAll(cause.Error(), "\n", "; "))
	}
	var file cachefs.Attr
	err := loss.WriteList(&text)
	if err == nil {
		err = withFreeName(LossReport, "", func(name string) (err error) {
			file, err = fs.Create(&cachefs.Caller{}, meta.Root, name, cachefs.Node{Mode: syscall.S_IFREG | 0o644})
			return err
		})
	}
	for offset := 0; offset < text.Len() && err == nil; {
		n, part := 0, text.Bytes()[offset:min(offset+record.ChunkSize, text.Len())]
		n, err = fs.Write(&cachefs.Caller{}, file.Ino, uint64(offset), slices.Clone(part), false)
		offset += n
	}
	if err != nil {
		return fmt.Errorf("write %s: %w", LossReport, err)
	}
	return nil
}

// withFreeName calls use with base+suffix, and with ".2", ".3" and so on appended while use returns
// EEXIST. It shortens base if the name would be too long.
func withFreeName(base, suffix string, use func(name string) error) error {
	for n, tail := 2, suffix; ; n, tail = n+1, fmt.Sprintf("%s.%d", suffix, n) {
		if err := use(base[:min(len(base), cachefs.MaxName-len(tail))] + tail); !errors.Is(err, syscall.EEXIST) {
			return err
		}
	}
}

// directLog is a cachefs.Log that applies each record to a store at once, without a journal.
type directLog struct {
	mu sync.Mutex
	to *store.Store
}

func (l *directLog) Append(r *record.Record, _ telemetry.SpanRef) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.to.Apply([]store.Entry{{Index: l.to.Position().Index + 1, Record: r}})
}

// OnApplied never calls back: Append runs under the file system's lock, which the callback takes.
// The records therefore stay in the overlay until the file system is closed.
func (*directLog) OnApplied(func([]*record.Record)) {}
func (*directLog) Admit() error                     { return nil }
func (*directLog) Room(int64) error                 { return nil }

func (*directLog) Wait(context.Context, record.Seq) (telemetry.SpanRef, error) {
	return telemetry.SpanRef{}, nil
}
