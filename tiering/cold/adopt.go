package cold

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/tiering/pack"
)

// Every replica of a lazily restored volume has its own origin file and its own pin. The methods in
// this file implement catchup.Origin, through which a new replica gets them. A replica has the file
// only while it has the pin, unless it also has the marker leavingFile.

// leavingFile is an empty file beside the origin file. It means that the pin may have been dropped.
const leavingFile = pack.OriginFile + ".leaving"

func (t *Tier) path(name string) string { return t.cfg.FS.PathJoin(t.cfg.Dir, name) }

// OriginAt returns the last change that the origin contains, or false if the replica has no origin.
// If the replica has begun to release the origin, OriginAt pins it again.
func (t *Tier) OriginAt(ctx context.Context) (at meta.Change, pinned bool, _ error) {
	o := t.origin.Load()
	if o == nil {
		return at, false, nil
	}
	if o.leaving.Load() {
		if kept, err := t.keepOrigin(ctx, o); !kept {
			return at, false, err
		}
	}
	if at, known := o.position(); known {
		return at, true, nil
	}
	from, err := o.open(ctx, t.cfg.Replica.Store())
	if err != nil {
		return at, false, err
	}
	return changeOf(from), true, nil
}

// keepOrigin undoes an unfinished release of the origin, which a state transfer has made premature.
func (t *Tier) keepOrigin(ctx context.Context, o *origin) (kept bool, _ error) {
	t.rounding.Lock()
	defer t.rounding.Unlock()
	if t.origin.Load() != o {
		return false, nil
	}
	if err := o.source.PinForever(ctx, o.Number, o.Pin, t.cfg.Name); err != nil {
		return false, err
	}
	if err := t.removeDurably(leavingFile); err != nil {
		return false, err
	}
	o.leaving.Store(false)
	return true, nil
}

// OriginFile returns the content of the origin file, or nil if the replica is not being restored.
func (t *Tier) OriginFile() ([]byte, error) {
	if !t.restoring(t.cfg.Replica.Store()) {
		return nil, nil
	}
	return readFile(t.cfg.FS, t.path(pack.OriginFile))
}

// AdoptOrigin pins the snapshot that another replica's origin file names, and then writes this
// replica's origin file.
func (t *Tier) AdoptOrigin(ctx context.Context, file []byte) error {
	t.rounding.Lock()
	defer t.rounding.Unlock()
	if t.origin.Load() != nil || t.originUnreadable {
		return errors.New("the replica already has an origin file")
	}
	o, err := decodeOrigin(&t.cfg, file)
	if err != nil {
		return fmt.Errorf("the leader's origin file: %w", err)
	}
	from, err := o.open(ctx, t.cfg.Replica.Store())
	if err != nil {
		return err
	}
	o.Pin, o.Epoch, o.Seq = pack.OriginPin(t.cfg.Catalogue.Volume, t.cfg.ID), from.Position.Epoch, from.Position.Seq
	if file, err = o.Seal(t.cfg.Catalogue.Keys, rand.Reader); err != nil {
		return err
	}
	// The shared copy precedes the pin, so that a crash leaves no pin that nothing records.
	if err := errors.Join(t.shareOriginFile(file), t.removeDurably(leavingFile)); err != nil {
		return err
	}
	if err := o.source.PinForever(ctx, o.Number, o.Pin, t.cfg.Name); err != nil {
		return err
	}
	if err := disk.ReplaceFile(t.cfg.FS, t.path(pack.OriginFile), file); err != nil {
		return err
	}
	o.confirmed = true
	t.setOrigin(o)
	return nil
}

// removeDurably removes a file from the replica's directory, if it exists.
func (t *Tier) removeDurably(name string) error {
	if err := t.cfg.FS.Remove(t.path(name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return disk.SyncDir(t.cfg.FS, t.cfg.Dir)
}
