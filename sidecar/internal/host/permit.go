package host

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/sidecar/replication/transport"
	"github.com/remora-storage/remora/sidecar/status"
)

// A keeper that ends in order asks for leave first, so that no volume in use loses its majority:
//
//  1. It says of itself that it is leaving.
//  2. It asks the other voters of each group whether they are in sync and stay.
//  3. If one does not, it takes its word back, and tries again later.
//
// Of two that ask at once, at least one hears of the other. Nobody has to remember whom it has answered, so a
// change of leader changes nothing.

// leaveKind is the bulk request of step 2. Its answer is empty, or an error.
const permitKind = 2

// leavePatience bounds all questions of one try.
const permitTimeout = 5 * time.Second

// shutdownPermit implements both sides of the shutdown permit protocol.
type shutdownPermit struct {
	volumes  *volumeCache
	replicas *replicaSet
	peers    *peers

	leaving atomic.Bool // this process holds a permit, or is requesting one
}

// askLeave returns nil when this process may end. ask is step 2 for one voter.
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

// stays is the answer of a voter that is asked.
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
	return nil
}

// serveLeave asks for leave (POST), or takes it back (DELETE).
func (p *shutdownPermit) serveHTTP(w http.ResponseWriter, q *http.Request) {
	if q.Method == http.MethodDelete {
		p.leaving.Store(false)
		return
	}
	ctx, cancel := context.WithTimeout(q.Context(), permitTimeout)
	defer cancel()
	err := p.acquire(func(r *Replica, voter diskdir.ID) error {
		o, _ := p.volumes.get(r.volume)
		if net := p.peers.transport(); net == nil || net.Caller(o.OwnerNode, o.OwnerPod, o.Name) == "" {
			return nil // no pod waits for this copy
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
