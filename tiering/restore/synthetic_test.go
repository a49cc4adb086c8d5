package restore_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	mrand "math/rand/v2"
	"slices"
	"strconv"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
)

const (
	syntheticIno  = meta.Ino(2)
	chunksPerPack = pack.Target / record.ChunkSize
)

var syntheticOwner = pack.Owner{Epoch: 1, Incarnation: 1, Salt: make([]byte, seal.SaltSize)}

// synthetic is an upload.Source for an unencrypted volume with one file of random bytes. It computes its
// metadata and content on demand, so it can have any size.
type synthetic struct {
	chunks      uint64
	last        record.Seq
	overwritten map[uint64]overwrite // by chunk
}

// overwrite is a write to the first blocks of a chunk.
type overwrite struct {
	seq    record.Seq
	blocks uint32
}

func newSynthetic(bytes int64) *synthetic {
	chunks := uint64(bytes) / pack.Target * chunksPerPack
	return &synthetic{chunks, record.Seq(chunks), map[uint64]overwrite{}}
}

func (s *synthetic) overwrite(chunk uint64, blocks uint32) {
	s.last++
	s.overwritten[chunk] = overwrite{s.last, blocks}
}

func (s *synthetic) Position() store.Checkpoint {
	return store.Checkpoint{Index: record.Index(s.last), Acceptance: record.Acceptance{Epoch: 1, Incarnation: 1, Last: s.last}}
}

func (s *synthetic) row(chunk uint64) meta.Chunk {
	birth := meta.Change{Epoch: 1, Seq: record.Seq(chunk + 1)}
	return meta.Chunk{Blob: record.BlobID(chunk + 1), Birth: birth, Blocks: meta.Bitmap{1<<64 - 1, 1<<64 - 1, 1<<64 - 1, 1<<64 - 1},
		Last: meta.Change{Epoch: 1, Seq: max(birth.Seq, s.overwritten[chunk].seq)}}
}

// otherKeys returns the metadata apart from the chunks, in key order.
func (s *synthetic) otherKeys() [][2][]byte {
	salt, size := make([]byte, 8+seal.SaltSize), s.chunks*record.ChunkSize
	meta.PutEpoch(salt, 1)
	pairs := [][2][]byte{
		{meta.CountersKey(), (&meta.Counters{NextIno: 3, NextBlob: s.chunks + 1, Used: size, Inodes: 1}).Append(nil)},
		{meta.SaltKey(1), salt},
		{meta.InodeKey(syntheticIno), (&meta.Inode{Mode: syscall.S_IFREG, Nlink: 1, Size: size}).Append(nil)},
	}
	slices.SortFunc(pairs, func(a, b [2][]byte) int { return bytes.Compare(a[0], b[0]) })
	return pairs
}

func (s *synthetic) Get(key []byte) ([]byte, bool, error) {
	for _, pair := range s.otherKeys() {
		if bytes.Equal(pair[0], key) {
			return pair[1], true, nil
		}
	}
	return nil, false, nil
}

// Scan visits only chunks.
func (s *synthetic) Scan(lower, _ []byte, visit func(key, value []byte) error) (err error) {
	var chunk uint64
	if len(lower) > 1 {
		chunk = meta.ChunkIndex(lower)
	}
	for key, value := []byte(nil), []byte(nil); chunk < s.chunks && err == nil; chunk++ {
		row := s.row(chunk)
		key, value = meta.AppendChunkKey(key[:0], syntheticIno, chunk), row.Append(value[:0])
		err = visit(key, value)
	}
	return err
}

func (s *synthetic) Each(visit func(key, value []byte) error) error {
	chunks, _ := meta.ChunkRange()
	pairs := append(s.otherKeys(), [2][]byte{chunks})
	slices.SortFunc(pairs, func(a, b [2][]byte) int { return bytes.Compare(a[0], b[0]) })
	for _, pair := range pairs {
		var err error
		if pair[1] == nil {
			err = s.Scan(nil, nil, visit)
		} else {
			err = visit(pair[0], pair[1])
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// seal returns the seal of a block without its checksum.
func (s *synthetic) seal(id record.BlobID, block uint32) record.Seal {
	seq := record.Seq(id)
	if o := s.overwritten[uint64(id)-1]; block < o.blocks {
		seq = o.seq
	}
	return record.Seal{Incarnation: 1, Seq: seq, N: uint16(block), Origin: id, Block: block}
}

func (s *synthetic) Seals(id record.BlobID, first, count uint32) (seals []record.Seal, _ error) {
	for block := first; block < first+count; block++ {
		seals = append(seals, s.seal(id, block))
	}
	return seals, nil
}

func (s *synthetic) ExportTo(w store.Want, _ store.Content) (store.Content, error) {
	c := store.Content{Ino: w.Ino, Chunk: w.Chunk, Blob: w.Blob, Last: s.row(w.Chunk).Last, Blocks: w.Blocks,
		Data: make([]byte, w.Bytes())}
	for first, n := range w.Blocks.Runs() {
		for block := first; block < first+n; block++ {
			name, data := s.seal(w.Blob, block), c.Data[len(c.Seals)*record.BlockSize:][:record.BlockSize]
			var seed [32]byte
			binary.LittleEndian.PutUint64(seed[:], uint64(name.Seq)<<8|uint64(block))
			_, _ = mrand.NewChaCha8(seed).Read(data)
			name.CRC = record.Checksum(data)
			c.Seals = append(c.Seals, name)
		}
	}
	return c, nil
}

func (s *synthetic) want(chunk uint64) store.Want {
	row := s.row(chunk)
	return store.Want{Ino: syntheticIno, Chunk: chunk, Blob: row.Blob, Last: row.Last, Blocks: row.Blocks}
}

// hollowBucket has the packs of a synthetic volume's first upload. Most of them are hollow: they can be
// listed and deleted, but a download fails. It counts requests and uploaded bytes.
type hollowBucket struct {
	*faulty.Endpoint
	hollow         []atomic.Bool // by pack number
	requests, sent atomic.Int64
}

func (b *hollowBucket) lookUp(key string) *atomic.Bool {
	b.requests.Add(1)
	if id, ok := volume.ParsePackKey(key); ok && id.Upload == 1 && int(id.N) < len(b.hollow) && b.hollow[id.N].Load() {
		return &b.hollow[id.N]
	}
	return nil
}

func (b *hollowBucket) Put(ctx context.Context, key string, body bucket.Body, c bucket.Condition) (bucket.ETag, error) {
	b.requests.Add(1)
	b.sent.Add(body.Size)
	return b.Endpoint.Put(ctx, key, body, c)
}

func (b *hollowBucket) Get(ctx context.Context, key string, p []byte, at int64, same bucket.ETag) (int, bucket.Info, error) {
	if b.lookUp(key) != nil {
		return 0, bucket.Info{}, fmt.Errorf("unexpected download of %s", key)
	}
	return b.Endpoint.Get(ctx, key, p, at, same)
}

func (b *hollowBucket) Head(ctx context.Context, key string) (bucket.Info, error) {
	if b.lookUp(key) != nil {
		return bucket.Info{Size: pack.Target, ETag: "hollow"}, nil
	}
	return b.Endpoint.Head(ctx, key)
}

func (b *hollowBucket) Delete(ctx context.Context, key string) error {
	if exists := b.lookUp(key); exists != nil {
		exists.Store(false)
		return nil
	}
	return b.Endpoint.Delete(ctx, key)
}

// List returns the objects with content, and then the hollow packs in pages of 1,000.
func (b *hollowBucket) List(ctx context.Context, folder, token string) (objects []bucket.Object, next string, err error) {
	b.requests.Add(1)
	if token == "" {
		err = bucket.New(b.Endpoint, bucket.Config{}).List(ctx, folder, func(o bucket.Object) { objects = append(objects, o) })
		return objects, "0", err
	}
	first, err := strconv.Atoi(token)
	if folder != volume.Prefix() || first >= len(b.hollow) {
		return nil, "", err
	}
	for n := first; n < min(first+1000, len(b.hollow)); n++ {
		if b.hollow[n].Load() {
			objects = append(objects, bucket.Object{Key: volume.Pack(pack.ID{Upload: 1, N: uint32(n)}), Size: pack.Target})
		}
	}
	return objects, strconv.Itoa(first + 1000), err
}

// storeBlocks stores snapshot 1 of s, with all its blocks but without metadata. Only the packs with the
// given chunks have content.
func storeBlocks(t *testing.T, s *synthetic, readable []uint64) (*hollowBucket, *catalogue.Client) {
	end := &hollowBucket{Endpoint: faulty.New(), hollow: make([]atomic.Bool, s.chunks/chunksPerPack)}
	cl := &catalogue.Client{Bucket: newBucket(end), Volume: volume}
	_, err := cl.Begin(t.Context(), catalogue.Request{Name: "default/large", Owner: syntheticOwner,
		Names: uint32(2 * len(end.hollow)), Admit: func(pack.Owner) error { return nil }})
	require.NoError(t, err)
	m := &pack.Manifest{Number: 1, Blocks: int64(s.chunks) * record.ChunkBlocks,
		Position: pack.Position{Owner: syntheticOwner, Seq: s.last}}
	for n := range uint64(len(end.hollow)) {
		head := append([]byte("RMPK\x01"), make([]byte, pack.HeadSize-5)...)
		_, _ = rand.Read(head[16:])
		first := n * chunksPerPack
		m.Packs = append(m.Packs, pack.Info{ID: pack.ID{Upload: 1, N: uint32(n)}, Size: pack.Target + 20_000 + mrand.Int64N(1000),
			Blocks: chunksPerPack * record.ChunkBlocks, Head: head,
			Chunks: pack.Chunks{First: [2]uint64{2, first}, Last: [2]uint64{2, first + chunksPerPack - 1}}})
		end.hollow[n].Store(true)
	}
	for _, chunk := range readable {
		n := chunk / chunksPerPack
		end.hollow[n].Store(false)
		m.Packs[n] = putPack(t, cl, m.Packs[n].ID, func(w *pack.Writer) {
			for i := range uint64(chunksPerPack) {
				c, _ := s.ExportTo(s.want(n*chunksPerPack+i), store.Content{})
				require.NoError(t, w.Add(&pack.Part{Ino: c.Ino, Chunk: c.Chunk, Blob: c.Blob, Last: c.Last, Blocks: c.Blocks,
					Seals: c.Seals, Data: c.Data}))
			}
		})
	}
	storePaged(t, cl, m)
	require.NoError(t, cl.Mark(t.Context()))
	return end, cl
}

// storePaged commits m with a pack list, which has 64 pages in each pack.
func storePaged(t *testing.T, cl *catalogue.Client, m *pack.Manifest) {
	var pages [][]byte
	for page, n := range pack.CutPackList(m.Packs) {
		pages, m.PackList = append(pages, bytes.Clone(page)), append(m.PackList, pack.ListPage{Packs: n, Hash: pack.HashPage(page)})
	}
	for first := 0; first < len(pages); first += 64 {
		id := pack.ID{Upload: 1, N: uint32(len(m.Packs))}
		m.Packs = append(m.Packs, putPack(t, cl, id, func(w *pack.Writer) {
			for i := first; i < min(first+64, len(pages)); i++ {
				at, err := w.Page(pages[i])
				require.NoError(t, err)
				m.PackList[i].Pack, m.PackList[i].Place = id, at
			}
		}))
	}
	b, err := m.Seal(volume.Manifest(1), nil, rand.Reader)
	require.NoError(t, err)
	_, err = cl.Bucket.PutNew(t.Context(), volume.Manifest(1), bucket.Bytes(b))
	require.NoError(t, err)
	_, err = cl.Commit(t.Context(), m, uint32(len(m.Packs)))
	require.NoError(t, err)
}

func putPack(t *testing.T, cl *catalogue.Client, id pack.ID, fill func(*pack.Writer)) pack.Info {
	var b bytes.Buffer
	w, err := pack.NewWriter(&b, volume.Pack(id), nil, rand.Reader)
	require.NoError(t, err)
	fill(w)
	info, err := w.Close(syntheticOwner)
	require.NoError(t, err)
	_, err = cl.Bucket.PutNew(t.Context(), volume.Pack(id), bucket.Bytes(b.Bytes()))
	require.NoError(t, err)
	info.ID = id
	return info
}
