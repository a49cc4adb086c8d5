package catchup

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/replication/consensus"
	"github.com/remora-storage/remora/internal/replication/local"
	"github.com/remora-storage/remora/internal/replication/wire"
)

// Server serves the bulk requests of peers.
type Server struct {
	Config
	Verifier *Verifier

	buffers sync.Pool // of *[]byte, for sendContents
}

// errWitness is returned for a request that needs a store, which a witness does not have.
var errWitness = errors.New("a witness stores only the log and cannot serve volume state")

// Serve handles one bulk request and writes the response to w.
func (s *Server) Serve(ctx context.Context, request []byte, w io.Writer) error {
	switch {
	case s.Log.Alone() || len(request) == 0:
		return fmt.Errorf("%w: the bulk request is empty, or this replica has no peers", wire.ErrMessage)
	case request[0] == wire.BulkPosition:
		return s.sendPosition(w)
	case request[0] == wire.BulkLastIndex:
		return binary.Write(w, binary.LittleEndian, s.Log.Status().Last)
	case request[0] == wire.BulkAccepted:
		s.Log.Rest.Wake() // the group must notice that its leader has failed
		_, err := w.Write(s.Log.Position().Acceptance.Append(nil))
		return err
	case request[0] == wire.BulkLog:
		return s.sendLog(ctx, request, w)
	case s.Replica.IsWitness():
		return errWitness
	}
	ctx, release, err := s.Replica.Hold(ctx)
	if err != nil {
		return err
	}
	defer release()
	switch request[0] {
	case wire.BulkState:
		defer s.Log.Restore.Serve()()
		return s.sendState(ctx, request, w)
	case wire.BulkContent:
		return s.sendContent(ctx, request[1:], w)
	case wire.BulkBlocks:
		return s.sendBlocks(request, w)
	case wire.BulkContents:
		return s.sendContents(ctx, request[1:], w)
	case wire.BulkEvicted:
		return s.sendEvicted(ctx, request[1:], w)
	case wire.BulkPresent:
		return s.sendPresent(request[1:], w)
	case wire.BulkOrigin:
		return s.Verifier.Filler.sendOrigin(w)
	case wire.BulkRetained:
		return s.sendRetained(ctx, request, w)
	case wire.BulkDigest:
		return s.sendDigest(ctx, request, w)
	case wire.BulkFootprint:
		return s.sendFootprint(w)
	case wire.BulkHot:
		return s.Verifier.Filler.sendHot(ctx, w)
	case wire.BulkScrub:
		return json.NewEncoder(w).Encode(s.Verifier.scrubOf(ctx, s.Replica.ID))
	}
	return fmt.Errorf("%w: unknown bulk request kind %d; the peer may run a newer version",
		wire.ErrMessage, request[0])
}

func (s *Server) sendState(ctx context.Context, request []byte, w io.Writer) (err error) {
	var epoch, seq uint64
	if len(request) > 1 {
		if err := wire.ScanRequest(request, &epoch, &seq); err != nil {
			return err
		}
	}
	snapshot, state, err := s.stateNow(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, snapshot.Close()) }()
	s.Log.Restore.SentState(snapshot.Position().Index)
	head, err := wire.EncodeStateHeader(state)
	if err != nil {
		return err
	}
	if _, err := w.Write(head); err != nil {
		return err
	}
	return snapshot.SendSince(ctx, w, meta.Change{Epoch: record.Epoch(epoch), Seq: record.Seq(seq)})
}

// stateNow returns a store snapshot and the Raft state at its index. The index is at least the
// current commit index, because the requester has usually just joined and must find itself in the
// membership.
func (s *Server) stateNow(ctx context.Context) (*store.Snapshot, consensus.State, error) {
	if err := s.Log.AwaitApplied(ctx); err != nil {
		return nil, consensus.State{}, err
	}
	for try := 0; ; try++ {
		snapshot, err := s.Replica.Store().Snapshot()
		if err != nil {
			return nil, consensus.State{}, err
		}
		state, err := s.Log.StateAt(snapshot.Position().Index)
		// At index 0, the membership must consist of the founders.
		if err == nil && (state.Index > 0 || len(state.Members.Voters) > 0) {
			return snapshot, state, nil
		}
		// An error means that the log was compacted after the snapshot was taken, so retry.
		if err = errors.Join(err, snapshot.Close()); err == nil || try == 10 {
			return nil, consensus.State{}, errors.Join(local.ErrUnavailable, err)
		}
	}
}

func (s *Server) sendContent(ctx context.Context, request []byte, w io.Writer) error {
	want, err := store.DecodeWant(request)
	if err != nil {
		return err
	}
	c, err := s.Replica.Store().Exporter.Export(want)
	if err == nil {
		c, err = s.Verifier.Filler.withEvicted(ctx, want, c)
	}
	response, err := appendContent(nil, &c, err)
	if err == nil {
		_, err = w.Write(response)
	}
	return err
}

// appendContent appends the response to one Want, given the result of its export.
func appendContent(b []byte, c *store.Content, err error) ([]byte, error) {
	switch {
	case errors.Is(err, store.ErrBehind):
		return append(b, wire.ContentBehind), nil
	case errors.Is(err, store.ErrGone):
		return append(b, wire.ContentGone), nil
	case err != nil:
		return nil, err
	}
	return c.Append(append(b, wire.ContentHere)), nil
}

func (s *Server) sendDigest(ctx context.Context, request []byte, w io.Writer) error {
	var index uint64
	if err := wire.ScanRequest(request, &index); err != nil {
		return err
	}
	d, err := s.Verifier.digestHere(ctx, record.Index(index))
	response := append([]byte{wire.DigestHere}, d.Sum[:]...)
	for code, meaning := range digestErrors {
		if errors.Is(err, meaning) {
			response, err = []byte{code}, nil
		}
	}
	if err == nil {
		_, err = w.Write(response)
	}
	return err
}

func (s *Server) sendPosition(w io.Writer) error {
	state, err := s.Log.Restore.GivePosition()
	if err != nil {
		return err
	}
	response, err := wire.EncodePosition(state)
	if err == nil {
		_, err = w.Write(response)
	}
	return err
}

func (s *Server) sendLog(ctx context.Context, request []byte, w io.Writer) error {
	var after, peer uint64
	if err := wire.ScanRequest(request, &after, &peer); err != nil {
		return err
	}
	for ctx.Err() == nil {
		message, n, err := s.Log.Witness.LogAfter(after, peer)
		if err != nil || n == 0 {
			return err
		}
		if _, err := w.Write(message); err != nil {
			return err
		}
		after += uint64(n)
	}
	return ctx.Err()
}

// decodeWants decodes the arguments of a request for many chunks.
func decodeWants(request []byte) (wants []store.Want, _ error) {
	if len(request)%store.WantSize != 0 {
		return nil, fmt.Errorf("%w: invalid batch request size of %d bytes", wire.ErrMessage, len(request))
	}
	for encoded := range slices.Chunk(request, store.WantSize) {
		want, err := store.DecodeWant(encoded)
		if err != nil {
			return nil, err
		}
		wants = append(wants, want)
	}
	return wants, nil
}
