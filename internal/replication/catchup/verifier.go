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
	"github.com/remora-storage/remora/internal/replication/apply"
	"github.com/remora-storage/remora/internal/replication/local"
	"github.com/remora-storage/remora/internal/replication/wire"
)

// Verifier checks that all replicas have the same digest at one index. It chooses an index that the
// group has committed or soon will, and each replica takes a store snapshot when it has applied
// exactly that index. If a replica is already past the index, the Verifier retries with another.
type Verifier struct {
	Config
	Filler *Filler
}

// errAhead means that a replica did not reach the index in time, possibly because the volume is
// idle.
var errAhead = errors.New("timed out waiting for the replica to apply the index that was requested")

// digestErrors maps the status byte of a response without a digest to its error.
var digestErrors = map[byte]error{
	wire.DigestPassed:     apply.ErrPassed,
	wire.DigestAhead:      errAhead,
	wire.DigestIncomplete: store.ErrIncomplete,
}

// Verdict is the result of Verify.
type Verdict struct {
	Index    uint64          `json:"index"`
	Same     bool            `json:"same"` // every replica responded with the same digest
	Replicas []ReplicaDigest `json:"replicas"`
}

// ReplicaDigest is one replica's result in a Verdict.
type ReplicaDigest struct {
	Replica string `json:"replica"`
	Digest  string `json:"digest,omitempty"`
	Err     string `json:"error,omitempty"`
	// Scrubbed is the result of the replica's scrub, if one was requested. A scrub error is
	// appended to Err.
	Scrubbed *Scrubbed `json:"scrubbed,omitempty"`

	id  uint64
	err error
}

const (
	verifyTries = 12
	verifyWait  = 2 * time.Second // how long a replica waits for the index to be applied
)

// Verify compares the digests of all members at one index. A digest covers the seals of the
// content, not its bytes. If scrub is set, every replica also reads all of its content and repairs
// the blocks that do not match their seals.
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
		if verdict.hasError(errAhead) { // the volume is idle: retry at the current commit index
			step = 0
		} else if verdict.hasError(apply.ErrPassed) { // the volume is busy: retry further ahead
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

// hasError reports whether any replica responded with the given error.
func (v *Verdict) hasError(err error) bool {
	return slices.ContainsFunc(v.Replicas, func(r ReplicaDigest) bool { return errors.Is(r.err, err) })
}

// forAll calls visit concurrently for all replicas, and waits for the calls to return.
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

// digestOf returns the digest of a member at an index.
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

// digestHere returns the digest of this replica at an index.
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

// scrubAnswer is the response to wire.BulkScrub.
type scrubAnswer struct {
	Scrubbed
	Err string `json:"error,omitempty"`
}

// scrubOf runs a scrub on a member and returns the result.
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
