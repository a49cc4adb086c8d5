package host

import (
	"context"
	"encoding/binary"
	"io"
	"sync"
	"time"

	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/internal/replication/transport"
	"github.com/remora-storage/remora/volume/health"
)

// shareKind identifies a bulk request for the share that the peer's node plugin gives a volume. The
// request has no body, and the response is the bytes per second as a little-endian uint64. Older
// releases respond with an error, and so impose no limit.
const shareKind = 3

const shareTimeout = 500 * time.Millisecond

// Shares finds the fair share of one of the pod's volumes. Each node with a replica may impose one.
// Shares is not safe for concurrent use.
type Shares struct {
	h       *Host
	volume  string
	written int64 // the replica's committed bytes at the time checked
	checked time.Time
	ofPeers int64
}

// Shares returns the Shares of a volume. It requires Config.Cluster.
func (h *Host) Shares(volume string) *Shares { return &Shares{h: h, volume: volume} }

// Lowest returns the lowest share in bytes per second, or 0 if no node imposes one. It queries the
// peers only while the volume writes fast enough for a share to matter.
func (s *Shares) Lowest(ctx context.Context) int64 {
	for _, r := range s.h.replicas.list() {
		if r.volume != s.volume {
			continue
		}
		written := r.status().Written
		if rate := float64(written-s.written) / time.Since(s.checked).Seconds(); rate > health.MinShare/4 || s.ofPeers > 0 {
			s.ofPeers = s.queryPeers(ctx, r.id)
		}
		s.written, s.checked = written, time.Now()
	}
	return lowerLimit(s.ofPeers, s.h.cfg.Cluster.Assigned(s.volume).Share)
}

func (s *Shares) queryPeers(ctx context.Context, own diskdir.ID) (lowest int64) {
	ctx, cancel := context.WithTimeout(ctx, shareTimeout)
	defer cancel()
	o, members := s.h.volumes.withMembers(s.volume)
	group, err := diskdir.ParseID(o.Group)
	var mu sync.Mutex
	var queries sync.WaitGroup
	for id := range members {
		if id == own || err != nil {
			continue
		}
		queries.Go(func() {
			share := s.query(ctx, transport.Request{Kind: shareKind, Group: uint64(group), From: uint64(own), To: uint64(id)})
			mu.Lock()
			defer mu.Unlock()
			lowest = lowerLimit(lowest, share)
		})
	}
	queries.Wait()
	return lowest
}

// query returns a peer's share, or 0 if the peer does not respond.
func (s *Shares) query(ctx context.Context, r transport.Request) int64 {
	response, err := s.h.peers.bulk(ctx, s.volume, r)
	if err != nil {
		return 0
	}
	defer response.Close()
	// The limit lets the reader reach the end, so that the transport can reuse the connection.
	b, err := io.ReadAll(io.LimitReader(response, 9))
	if err != nil || len(b) != 8 {
		return 0
	}
	return max(int64(binary.LittleEndian.Uint64(b)), 0)
}

// sendShare responds to a request of kind shareKind.
func (p *peers) sendShare(r transport.Request, w io.Writer) error {
	var share int64
	if name, known := p.volumes.volumeOf(diskdir.ID(r.Group)); known && p.cfg.Cluster != nil {
		share = p.cfg.Cluster.Assigned(name).Share
	}
	_, err := w.Write(binary.LittleEndian.AppendUint64(nil, uint64(share)))
	return err
}

// lowerLimit returns the lower of two limits, where zero means no limit.
func lowerLimit(a, b int64) int64 {
	if a == 0 || b == 0 {
		return max(a, b)
	}
	return min(a, b)
}
