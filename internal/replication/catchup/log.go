package catchup

import (
	"bufio"
	"context"
	"errors"
	"io"
	"time"

	"github.com/remora-storage/remora/internal/replication/local"
	"github.com/remora-storage/remora/internal/replication/recordlog"
	"github.com/remora-storage/remora/internal/replication/wire"
)

// replayRetained catches up from the log that the leader has retained. It returns false if a state
// transfer is needed instead, and an error if the attempt was interrupted and is worth repeating.
func (in *Installer) replayRetained(ctx context.Context, leader uint64) (done bool, err error) {
	status, start := in.Log.Status(), time.Now()
	if len(status.Voters) == 0 || in.Replica.ReplacingState() || in.Log.Room.Status().Low {
		return false, nil
	}
	// A rebuild does several lookups for each chunk, which deferred compactions would slow.
	if s := in.Replica.Store(); s != nil && s.Filler.Complete() {
		defer s.DeferMaintenance()()
	}
	entries, bytes, err := in.fetchRetained(ctx, leader, status.Commit, status.Last)
	switch {
	case err == nil && entries > 0:
		in.fallbackLogged = false
		in.Replica.Logger.Info("caught up from the leader's retained log", "peer", local.Name(leader),
			"index", status.Commit, "entries", entries, "bytes", bytes, "took", time.Since(start))
		return true, nil
	case err == nil:
		return true, nil
	case entries > 0 || errors.Is(err, errNoSpace) || in.Log.Status().Leader != leader || ctx.Err() != nil:
		return false, err
	}
	if status.Last > 0 && !in.fallbackLogged {
		in.fallbackLogged = true
		in.Replica.Logger.Info("cannot catch up from the leader's log; falling back to a state transfer",
			"peer", local.Name(leader), "index", status.Commit, "err", err)
	}
	return false, nil
}

func (in *Installer) fetchRetained(ctx context.Context, leader, committed, last uint64) (entries, bytes int, err error) {
	response, err := in.Replica.Peers.Fetch(ctx, leader, wire.Request(wire.BulkRetained, committed, last, in.Replica.ID))
	if err != nil {
		return 0, 0, err
	}
	defer response.Close()
	for r := bufio.NewReader(response); ; {
		body, err := wire.ReadLogMessage(r)
		if errors.Is(err, io.EOF) {
			return entries, bytes, nil
		}
		if err != nil {
			return entries, bytes, err
		}
		if in.Received(len(body)); in.Log.Room.Status().Low {
			return entries, bytes, errNoSpace
		}
		n, err := in.Log.Restore.AppendRetained(ctx, leader, body)
		if entries, bytes = entries+n, bytes+len(body); err != nil {
			return entries, bytes, err
		}
	}
}

func (s *Server) sendRetained(ctx context.Context, request []byte, w io.Writer) error {
	var cursor recordlog.Cursor
	if err := wire.ScanRequest(request, &cursor.Committed, &cursor.Last, &cursor.Peer); err != nil {
		return err
	}
	for buf := []byte(nil); ctx.Err() == nil; {
		message, err := s.Log.Retained.Next(&cursor, buf)
		if err != nil || message == nil {
			return err
		}
		if _, err := w.Write(message); err != nil {
			return err
		}
		buf = message
	}
	return ctx.Err()
}
