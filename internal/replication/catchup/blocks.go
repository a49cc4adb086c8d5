package catchup

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"io"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/replication/wire"
	"github.com/remora-storage/remora/internal/sharedbuf"
)

// Peers returns the other members that store content.
func (f *Filler) Peers() []uint64 { return f.peers() }

// ReadPeer reads the blocks of at from a peer, as they are stored. The caller must verify them. found is
// false if the peer does not have these blocks with the same seals.
func (f *Filler) ReadPeer(ctx context.Context, peer uint64, at store.Extent, dst []byte) (found bool, _ error) {
	request := wire.Request(wire.BulkBlocks, uint64(at.Blob), uint64(at.First), uint64(len(at.Seals)), hashSeals(at.Seals))
	response, err := f.Replica.Peers.Fetch(ctx, peer, request)
	if err != nil {
		return false, err
	}
	defer response.Close()
	if n, err := io.ReadFull(response, dst); n == 0 && errors.Is(err, io.EOF) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	// The transport reuses the connection only if the response was read to its end.
	if n, err := response.Read(make([]byte, 1)); n > 0 || !errors.Is(err, io.EOF) {
		return false, errors.Join(fmt.Errorf("%w: the response does not end after %d bytes", wire.ErrMessage, len(dst)), err)
	}
	return true, nil
}

// sendBlocks responds to BulkBlocks. Unlike sendContent, it waits neither for a checkpoint nor for the bucket.
func (s *Server) sendBlocks(request []byte, w io.Writer) error {
	var blob, first, count, seals uint64
	if err := wire.ScanRequest(request, &blob, &first, &count, &seals); err != nil {
		return err
	} else if count == 0 || count > record.ChunkBlocks || first > record.ChunkBlocks-count {
		return fmt.Errorf("%w: %d blocks from block %d are not part of a chunk", wire.ErrMessage, count, first)
	}
	local := s.Replica.Store()
	at, err := local.Locate(record.BlobID(blob), uint32(first), uint32(count))
	if _, absent := errors.AsType[*store.AbsentError](err); absent || err == nil && hashSeals(at.Seals) != seals {
		return nil
	} else if err != nil {
		return err
	}
	data, buffer := sharedbuf.Get(int(count) * record.BlockSize)
	defer buffer.Release()
	if err = local.ReadStored(at, data); err == nil {
		_, err = w.Write(data)
	}
	return err
}

func hashSeals(seals []record.Seal) uint64 {
	hash, encoded := fnv.New64a(), make([]byte, 0, record.SealSize)
	for i := range seals {
		hash.Write(record.AppendSeal(encoded, &seals[i]))
	}
	return hash.Sum64()
}
