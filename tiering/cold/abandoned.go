package cold

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/tiering/pack"
)

// Each replica of a lazily restored volume releases its own pin on the origin. If the replica is lost
// earlier, a cluster's controller releases the pin. Without a controller, each replica leaves a copy of
// its origin file in Config.SharedDir, and the others use that.

// sharedOriginPath returns where a replica's origin file is copied to.
func (t *Tier) sharedOriginPath(replica string) string {
	return t.cfg.FS.PathJoin(t.cfg.SharedDir, t.sharedOriginPrefix()+replica)
}

func (t *Tier) sharedOriginPrefix() string {
	return fmt.Sprintf("%s.%s.", t.cfg.Catalogue.Volume, pack.OriginFile)
}

// shareOrigin copies the origin file, if there is one, to Config.SharedDir.
func (t *Tier) shareOrigin() error {
	if t.cfg.SharedDir == "" || t.origin.Load() == nil {
		return nil
	}
	sealed, err := readFile(t.cfg.FS, t.path(pack.OriginFile))
	if err != nil {
		return err
	}
	return t.shareOriginFile(sealed)
}

// shareOriginFile writes the content of an origin file to Config.SharedDir, if that is set.
func (t *Tier) shareOriginFile(sealed []byte) error {
	if t.cfg.SharedDir == "" {
		return nil
	}
	t.originElsewhere.Store(true) // the copy may outlast a failed adoption
	if err := t.cfg.FS.MkdirAll(t.cfg.SharedDir, 0o700); err != nil {
		return err
	}
	return disk.ReplaceFile(t.cfg.FS, t.sharedOriginPath(t.cfg.ID), sealed)
}

// unshareOrigin removes the copy of a replica's origin file, if there is one.
func (t *Tier) unshareOrigin(replica string) error {
	if t.cfg.SharedDir == "" {
		return nil
	}
	if err := t.cfg.FS.Remove(t.sharedOriginPath(replica)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// sharedOrigins returns the replicas that have shared an origin file.
func (t *Tier) sharedOrigins() (replicas []string) {
	if t.cfg.SharedDir == "" || t.cfg.Members == nil {
		return nil
	}
	names, _ := t.cfg.FS.List(t.cfg.SharedDir) // an unreadable directory only keeps the pin
	for _, name := range names {
		replica, ok := strings.CutPrefix(name, t.sharedOriginPrefix())
		if ok && !strings.Contains(replica, ".") { // disk.ReplaceFile adds a suffix
			replicas = append(replicas, replica)
		}
	}
	return replicas
}

// releaseAbandonedOrigin drops the pins of the replicas that have left the volume, and one that a failed
// adoption has left, once this replica has all blocks. The caller must hold t.rounding.
func (t *Tier) releaseAbandonedOrigin(ctx context.Context) error {
	others := t.sharedOrigins()
	t.originElsewhere.Store(len(others) > 0)
	if len(others) == 0 || !t.Independent() {
		return nil
	}
	members, err := t.cfg.Members(ctx)
	if err != nil || !slices.Contains(members, t.cfg.ID) {
		return err
	}
	for _, replica := range others {
		if replica != t.cfg.ID && slices.Contains(members, replica) {
			continue
		}
		o, err := readOrigin(&t.cfg, t.sharedOriginPath(replica))
		if err != nil || o == nil {
			return err
		}
		if err := o.source.Unpin(ctx, o.Number, o.Pin); err != nil {
			return err
		}
		t.cfg.Logger.Info("released the source snapshot of a removed replica", "peer", replica)
		if err := t.unshareOrigin(replica); err != nil {
			return err
		}
	}
	return nil
}
