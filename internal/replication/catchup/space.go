package catchup

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"time"

	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/internal/replication/members"
	"github.com/remora-storage/remora/internal/replication/wire"
)

// errNoSpace postpones catching up. The replica reports its full disk through its status.
var errNoSpace = errors.New("not enough free space to catch up")

// spaceRetryDelay returns the interval between two attempts on a full disk.
func (c *Config) spaceRetryDelay() time.Duration { return 40 * c.Replica.Peers.Tick }

// footprint returns the disk space that a store uses.
func footprint(s *store.Store) int64 { return s.Counts().ResidentBytes + s.MetadataBytes() }

// checkSpace returns errNoSpace if a state transfer from the leader could not be followed by a
// complete rebuild. Until then the replica keeps its old state, which is consistent and may be
// the only one left after a further failure.
func (in *Installer) checkSpace(ctx context.Context, leader uint64) error {
	status := in.Log.Room.Status()
	free, err := in.FreeSpace()
	switch {
	case err != nil || status.Required || in.Replica.ReplacingState():
		return nil
	case !status.Low && (in.Filler.Tier() != nil || in.Replica.Applied() == 0):
		return nil // the replica can evict content, or has no state to lose
	case in.Replica.IsWitness():
		return errNoSpace
	}
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	response, err := in.bulkRequest(ctx, leader, wire.Request(wire.BulkFootprint), 8, 8)
	if err != nil || len(response) != 8 { // the leader may be an older version
		if status.Low {
			return errNoSpace
		}
		return nil
	}
	growth := int64(min(binary.LittleEndian.Uint64(response), uint64(wire.Unlimited))) - footprint(in.Replica.Store())
	if free-growth < members.LowSpace {
		return errNoSpace
	}
	return nil
}

// postpone waits, and drops the request for a state transfer. The request is repeated for as long
// as it is valid; a replica that gains space meanwhile may catch up from the log instead.
func (in *Installer) postpone(ctx context.Context) {
	in.Log.Restore.SetCopying(false)
	backoff.Sleep(ctx, in.spaceRetryDelay())
	select {
	case <-in.Log.Restore.Requests():
	default:
	}
}

func (s *Server) sendFootprint(w io.Writer) error {
	_, err := w.Write(binary.LittleEndian.AppendUint64(nil, uint64(footprint(s.Replica.Store()))))
	return err
}
