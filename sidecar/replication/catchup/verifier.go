package catchup

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/sidecar/replication/apply"
	"github.com/remora-storage/remora/sidecar/replication/local"
	"github.com/remora-storage/remora/sidecar/replication/wire"
)

// Verifier compares the digests of all replicas at one index: they must be equal. It names an index that the
// group has committed, or soon will; every replica takes a snapshot of its state when it has applied exactly
// that. Where one is past it already, another index is tried.
type Verifier struct {
	Config
	Filler *Filler
}

// errAhead: a replica has not come to the index in time. Perhaps nobody writes.
var errAhead = errors.New("timed out waiting for the replica to apply the index that was requested")

// digestErrors are what the first byte of an answer without a digest means.
var digestErrors = map[byte]error{
	wire.DigestPassed:     apply.ErrPassed,
	wire.DigestAhead:      errAhead,
	wire.DigestIncomplete: store.ErrIncomplete,
}

// Verdict is what Verify found.
type Verdict struct {
	Index    uint64          `json:"index"`
	Same     bool            `json:"same"` // every replica has answered, with the same digest
	Replicas []ReplicaDigest `json:"replicas"`
}

// ReplicaDigest is what a replica answered.
type ReplicaDigest struct {
	Replica string `json:"replica"`
	Digest  string `json:"digest,omitempty"`
	Err     string `json:"error,omitempty"`
	// Scrubbed is what a scrub of it did, if one was asked for; its error, too, is in Err.
	Scrubbed *Scrubbed `json:"scrubbed,omitempty"`

	id  uint64
	err error
}

const (
	verifyTries = 12
	verifyWait  = 2 * time.Second // for an index to be applied everywhere
)

// Verify compares the digests of all members at one index. A digest names content by its seals; with scrub,
// every replica also reads all of its content and heals what does not fit them.
func (v *Verifier) Verify(ctx context.Context, scrub bool) (verdict Verdict, err error) {
	if v.Log.Alone() {
		return verdict, fmt.Errorf("%w, so there is nothing to compare; use remora check to verify a single replica",
			ErrNoPeers)
	}
	step := record.Index(0)
	for range verifyTries {
		if verdict = v.digestAll(ctx, v.Log.Position().Committed+step); ctx.Err() != nil {
			return verdict, ctx.Err()
		}
		if verdict.hasError(errAhead) { // nobody writes: all come to where one of them is
			step = 0
		} else if verdict.hasError(apply.ErrPassed) { // somebody writes: all have a later index before them
			step = max(16, 2*step)
		} else {
			break
		}
	}
	if scrub {
		verdict.forAll(func(r *ReplicaDigest) {
			s := v.scrubOf(ctx, r.id)
			if r.Err != "" && s.Err != "" {
				r.Err += "; "
			}
			r.Scrubbed, r.Err = &s.Scrubbed, r.Err+s.Err
		})
	}
	verdict.Same = !slices.ContainsFunc(verdict.Replicas, func(r ReplicaDigest) bool {
		return r.Err != "" || r.Digest != verdict.Replicas[0].Digest
	})
	return verdict, ctx.Err()
}

// met tells whether a replica has answered with an error.
func (v *Verdict) hasError(err error) bool {
	return slices.ContainsFunc(v.Replicas, func(r ReplicaDigest) bool { return errors.Is(r.err, err) })
}

// forAll asks all replicas at once.
func (v *Verdict) forAll(visit func(*ReplicaDigest)) {
	var wg sync.WaitGroup
	for i := range v.Replicas {
		wg.Go(func() { visit(&v.Replicas[i]) })
	}
	wg.Wait()
}

func (v *Verifier) digestAll(ctx context.Context, index record.Index) Verdict {
	verdict := Verdict{Index: uint64(index)}
	for _, id := range append([]uint64{v.Replica.ID}, v.peers()...) {
		verdict.Replicas = append(verdict.Replicas, ReplicaDigest{Replica: local.Name(id), id: id})
	}
	verdict.forAll(func(r *ReplicaDigest) {
		if sum, err := v.digestOf(ctx, r.id, index); err != nil {
			r.Err, r.err = err.Error(), err
		} else {
			r.Digest = hex.EncodeToString(sum)
		}
	})
	return verdict
}

// digestOf is the digest of a member at an index.
func (v *Verifier) digestOf(ctx context.Context, member uint64, index record.Index) ([]byte, error) {
	if member == v.Replica.ID {
		d, err := v.digestHere(ctx, index)
		return d.Sum[:], err
	}
	b, err := v.bulkRequest(ctx, member, wire.Request(wire.BulkDigest, uint64(index)), 0, 64)
	switch {
	case err != nil:
		return nil, err
	case len(b) == 1 && digestErrors[b[0]] != nil:
		return nil, digestErrors[b[0]]
	case len(b) != 33 || b[0] != wire.DigestHere:
		return nil, fmt.Errorf("%w: invalid digest response of %d bytes", wire.ErrMessage, len(b))
	}
	return b[1:], nil
}

// digestHere is the digest of this replica at an index.
func (v *Verifier) digestHere(ctx context.Context, index record.Index) (store.Digest, error) {
	ctx, done, err := v.Replica.Hold(ctx)
	if err != nil {
		return store.Digest{}, err
	}
	defer done()
	wait, cancel := context.WithTimeout(ctx, verifyWait)
	defer cancel()
	s, err := v.Apply.SnapshotAt(wait, index)
	if errors.Is(err, context.DeadlineExceeded) {
		err = errAhead
	}
	if err != nil {
		return store.Digest{}, err
	}
	d, err := s.Digest(ctx)
	return d, errors.Join(err, s.Close())
}

// scrubAnswer is the answer to wire.BulkScrub.
type scrubAnswer struct {
	Scrubbed
	Err string `json:"error,omitempty"`
}

// scrubOf has a member scrub, now.
func (v *Verifier) scrubOf(ctx context.Context, member uint64) (s scrubAnswer) {
	var b []byte
	var err error
	if member == v.Replica.ID {
		s.Scrubbed, err = v.Filler.Scrub(ctx, v.Replica.RebuildRate())
	} else if b, err = v.bulkRequest(ctx, member, wire.Request(wire.BulkScrub), 0, 1<<20); err == nil {
		err = json.Unmarshal(b, &s)
	}
	if err != nil {
		s.Err = err.Error()
	}
	return s
}
