package host

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/internal/replication/transport"
	"github.com/remora-storage/remora/sidecar/status"
)

// Before a graceful shutdown, a keeper acquires a shutdown permit, so that no volume in use loses
// quorum:
//
//  1. The keeper marks itself as leaving.
//  2. It checks with the other voters of each replica group that they are in sync and not leaving.
//  3. If any check fails, the keeper clears the mark and retries later.
//
// If two keepers request a permit at the same time, at least one sees the other's mark. Voters keep
// no record of their responses, so a leader change does not affect the protocol.

// permitKind identifies the bulk request that checks whether a voter stays available. The response
// is empty, or an error.
const permitKind = 2

// permitTimeout limits one attempt to acquire the permit, across all voters.
const permitTimeout = 5 * time.Second

// shutdownPermit implements both sides of the shutdown permit protocol.
type shutdownPermit struct {
	volumes  *volumeCache
	replicas *replicaSet
	peers    *peers

	leaving atomic.Bool // this process holds a permit, or is requesting one
}

// acquire returns nil if this process may shut down. It calls ask to check each other voter of its
// replica groups.
func (p *shutdownPermit) acquire(ask func(r *Replica, voter diskdir.ID) error) error {
	p.leaving.Store(true)
	for _, r := range p.replicas.list() {
		o, _ := p.volumes.get(r.volume)
		if self := o.Member(r.id.String()); self == nil || !self.Votes() {
			continue
		}
		for _, m := range o.Members {
			id, err := diskdir.ParseID(m.Replica)
			if err == nil && id != r.id && m.Votes() {
				err = ask(r, id)
			}
			if err != nil {
				p.leaving.Store(false)
				return fmt.Errorf("volume %s needs this node for quorum: cannot rely on the replica on %s: %w", r.volume, m.Node, err)
			}
		}
	}
	return nil
}

// checkAvailable responds to another keeper's permit request. It returns nil if the local replica
// is in sync and this process is not shutting down.
func (p *shutdownPermit) checkAvailable(st memberStatus) error {
	if p.leaving.Load() {
		return errors.New("the replica's keeper is also shutting down")
	}
	if st.Excluded {
		return errors.New("the replica's disk is full")
	}
	if state := stateOfReplica(st); state != status.InSync {
		return fmt.Errorf("the replica is %s", state)
	}
	if st.Lagging {
		return errors.New("the replica is lagging behind the leader")
	}
	return nil
}

// serveHTTP acquires (POST) or releases (DELETE) the shutdown permit.
func (p *shutdownPermit) serveHTTP(w http.ResponseWriter, q *http.Request) {
	if q.Method == http.MethodDelete {
		p.leaving.Store(false)
		return
	}
	ctx, cancel := context.WithTimeout(q.Context(), permitTimeout)
	defer cancel()
	err := p.acquire(func(r *Replica, voter diskdir.ID) error {
		o, _ := p.volumes.get(r.volume)
		if net := p.peers.transport(); net == nil || net.Caller(o.OwnerNode, o.OwnerPod, o.Name) == "" && len(o.Clients) == 0 {
			return nil // no running pod depends on this replica
		}
		group, err := diskdir.ParseID(o.Group)
		if err != nil {
			return err
		}
		answer, err := p.peers.bulk(ctx, r.volume,
			transport.Request{Kind: permitKind, Group: uint64(group), From: uint64(r.id), To: uint64(voter)})
		if err != nil {
			return err
		}
		return answer.Close()
	})
	if err != nil {
		http.Error(w, err.Error(), http.StatusConflict)
	}
}
