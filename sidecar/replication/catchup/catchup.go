// Package catchup makes a replica equal to its peers where the log cannot: the Installer replaces its state,
// the Filler brings content that is absent or bad, the Verifier compares digests, and the Server answers the
// same requests of others.
//
// Its inputs are the answers to bulk requests (package wire). It never appends a record, and no fsync waits
// for it.
package catchup

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/remora-storage/remora/sidecar/replication/apply"
	"github.com/remora-storage/remora/sidecar/replication/local"
	"github.com/remora-storage/remora/sidecar/replication/recordlog"
	"github.com/remora-storage/remora/sidecar/replication/wire"
)

// Config is the replica that is worked on.
type Config struct {
	Replica *local.Replica
	Log     *recordlog.Log
	Apply   *apply.Loop
	// FreeSpace returns the bytes that the disk can still take; negative if its reserve is in use.
	FreeSpace func() (int64, error)
	// TakeSpace reserves n of those bytes, and reports whether they were available.
	TakeSpace func(n int64) (bool, error)
	// Received is told the size of log messages that did not come through the group's transport.
	Received func(bytes int)
}

// peers are the other members that have content, the leader first.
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

// ask returns the answer of a peer, which is expected to have about size bytes, and is cut at limit.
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

// sleep waits for a while; false if the context has ended.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return ctx.Err() == nil
}
