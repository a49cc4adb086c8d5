// Package catchup brings a replica up to date when normal Raft replication cannot.
//
//   - Installer replays a retained log, or performs a state transfer, which replaces the replica's
//     metadata with the leader's.
//   - Filler rebuilds missing content and repairs corrupt content. It also runs scrubs, which read
//     all content and verify its checksums.
//   - Verifier compares the digests of all replicas. It also hands the records of an owner whose replica
//     has failed to the others.
//   - Server serves the corresponding requests of peers.
//
// The inputs are the responses to bulk requests (package wire). No fsync waits for this package.
package catchup

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/remora-storage/remora/internal/replication/apply"
	"github.com/remora-storage/remora/internal/replication/local"
	"github.com/remora-storage/remora/internal/replication/recordlog"
	"github.com/remora-storage/remora/internal/replication/wire"
)

// Config holds the components of the replica that this package operates on.
type Config struct {
	Replica *local.Replica
	Log     *recordlog.Log
	Apply   *apply.Loop
	// FreeSpace returns the bytes that the disk can still take; negative if its reserve is in use.
	FreeSpace func() (int64, error)
	// TakeSpace reserves n of those bytes, and reports whether they were available.
	TakeSpace func(n int64) (bool, error)
	// Received is called with the size of each log message that bypassed the group's frame
	// transport.
	Received func(bytes int)
}

// peers returns the other members except witnesses, with the leader first.
func (c *Config) peers() []uint64 {
	s, wanted := c.Log.Status(), c.Replica.Wanted()
	var peers []uint64
	for _, id := range slices.Concat([]uint64{s.Leader}, s.Voters, s.Outgoing, s.Learners) {
		if id != 0 && id != s.ID && !slices.Contains(peers, id) && !wanted.IsWitness(id) {
			peers = append(peers, id)
		}
	}
	return peers
}

// bulkRequest sends a request to a peer and returns at most limit bytes of the response. size is
// the expected length of the response.
func (c *Config) bulkRequest(ctx context.Context, peer uint64, request []byte, size, limit int64) ([]byte, error) {
	r, err := c.Replica.Peers.Fetch(ctx, peer, request)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	response := bytes.NewBuffer(make([]byte, 0, size))
	if _, err := response.ReadFrom(io.LimitReader(r, limit)); err != nil {
		return nil, err
	}
	if response.Len() == 0 {
		return nil, fmt.Errorf("%w: empty response to a bulk request", wire.ErrMessage)
	}
	return response.Bytes(), nil
}
