package cachefs

import (
	"errors"
	"fmt"
	"syscall"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/telemetry"
)

// errStop is returned by a scan callback to end the scan early.
var errStop = errors.New("scan stopped early")

func ignoreStop(err error) error {
	if errors.Is(err, errStop) {
		return nil
	}
	return err
}

// change is a record under construction, with the in-memory updates to make once the record is
// appended. It is only valid while FS.changeMu is held.
type change struct {
	fs           *FS
	caller       *Caller
	rec          *record.Record
	counters     meta.Counters
	now          meta.Time
	began        int64 // start time on the telemetry clock
	inodes       []inodeChange
	chunks       []chunkChange
	names        []nameChange
	reservations []reservationChange
	unnamed      []Orphan // changes of clientTable.unnamed
	unwritten    int64    // the new value of FS.unwritten
	xattrBytes   uint64   // the new value of FS.xattrs.bytes
	plaintext    []plaintext
	spareSeals   []record.Seal // preallocated seals for the record
	// keepsReservations is set if the next change frees the blocks that this one reserves.
	keepsReservations bool
	// mayLoad is set if the operation is repeated after an unloadedError, with the block in loaded.
	mayLoad bool
	loaded  []loadedBlock
}

type nameChange struct {
	id     nameID
	dirent meta.Dirent // inode 0 means that the name was removed
}

type inodeChange struct {
	ino  meta.Ino
	node meta.Inode
	gone bool
}

type chunkChange struct {
	id    chunkID
	chunk meta.Chunk
	gone  bool
}

// begin starts a change. fs.changeMu must be held.
func (fs *FS) begin(caller *Caller) *change {
	t := fs.cfg.Now()
	k, m := &recordAlloc{}, &changeAlloc{}
	k.rec = record.Record{
		Kind:    record.Change,
		Name:    record.Name{Epoch: fs.cfg.Epoch, Incarnation: fs.cfg.Incarnation, Seq: fs.seq + 1},
		Session: fs.cfg.Session, Unique: caller.Client.requestID(caller.Unique), Time: t.UnixNano(), Muts: k.muts[:0], Ops: k.ops[:0]}
	m.change = change{fs: fs, caller: caller, counters: fs.counters, unwritten: fs.unwritten, now: meta.TimeOf(t), began: caller.IO.Began(), rec: &k.rec, spareSeals: k.seals[:],
		xattrBytes: fs.xattrs.bytes, inodes: m.inodes[:0], chunks: m.chunks[:0], plaintext: m.plaintext[:0]}
	return &m.change
}

// recordAlloc holds a record and the slice storage that most records need, in a single allocation.
type recordAlloc struct {
	rec   record.Record
	muts  [3]record.Mutation
	ops   [1]record.BlockOp
	seals [2]record.Seal
}

// changeAlloc holds a change and the slice storage that most changes need, in a single allocation.
type changeAlloc struct {
	change
	inodes    [1]inodeChange
	chunks    [1]chunkChange
	plaintext [2]plaintext
}

// seals returns storage for n seals of the record.
func (c *change) seals(n uint32) []record.Seal {
	if int(n) > len(c.spareSeals) {
		return make([]record.Seal, n)
	}
	s := c.spareSeals[:n:n]
	c.spareSeals = c.spareSeals[n:]
	return s
}

// last returns the epoch and sequence number with which this change stamps the chunks that it
// modifies.
func (c *change) last() meta.Change {
	return meta.Change{Epoch: c.rec.Name.Epoch, Seq: c.rec.Name.Seq}
}

func (c *change) set(key, value []byte) {
	c.rec.Muts = append(c.rec.Muts, record.Mutation{Key: key, Value: value})
}

func (c *change) delete(key []byte) {
	c.rec.Muts = append(c.rec.Muts, record.Mutation{Key: key, Delete: true})
}

func (c *change) setInode(ino meta.Ino, in meta.Inode) {
	b := meta.AppendInodeKey(make([]byte, 0, meta.InodeKeySize+104), ino)
	key := b[:len(b):len(b)]
	c.set(key, in.Append(b[len(b):])) // the value shares the key's allocation
	c.inodes = append(c.inodes, inodeChange{ino: ino, node: in})
}

func (c *change) deleteInode(ino meta.Ino) {
	c.delete(meta.InodeKey(ino))
	c.inodes = append(c.inodes, inodeChange{ino: ino, gone: true})
	c.counters.Inodes--
	c.forgetUnnamed(ino)
}

func (c *change) setChunk(id chunkID, ch meta.Chunk) {
	b := meta.AppendChunkKey(make([]byte, 0, meta.ChunkKeySize+80), id.ino, id.index)
	key := b[:len(b):len(b)]
	c.set(key, ch.Append(b[len(b):])) // the value shares the key's allocation
	c.chunks = append(c.chunks, chunkChange{id: id, chunk: ch})
}

func (c *change) deleteChunk(id chunkID) {
	c.delete(meta.ChunkKey(id.ino, id.index))
	c.chunks = append(c.chunks, chunkChange{id: id, gone: true})
}

// newIno allocates an inode number. It returns ENOSPC if the volume's inode limit is reached.
func (c *change) newIno() (meta.Ino, error) {
	if c.counters.Inodes >= c.fs.cfg.Inodes {
		return 0, syscall.ENOSPC
	}
	c.counters.NextIno++
	c.counters.Inodes++
	return meta.Ino(c.counters.NextIno - 1), nil
}

// use adds delta bytes to the volume's used space. It returns ENOSPC if that would exceed the
// volume's size, unless the write comes from a memory mapping (Caller.Stored).
func (c *change) use(delta int64) error {
	used := uint64(int64(c.counters.Used) + delta)
	if delta > 0 && c.exceedsSize(used) && !c.caller.Stored {
		return syscall.ENOSPC
	}
	c.counters.Used = used
	return nil
}

// exceedsSize reports whether the change, with the given bytes of data, needs more space than the
// volume has. On a volume that is already over its size, a change fits if it adds nothing.
func (c *change) exceedsSize(data uint64) bool {
	return data+c.xattrBytes+uint64(c.unwritten)*record.BlockSize > max(c.fs.cfg.Size, c.fs.used())
}

// commit appends the change to the log and makes it visible to reads. If commit fails, nothing has
// changed. Reads continue while it encrypts the data and writes the journal, so FS.mu must not be
// held.
func (c *change) commit(response []byte) error {
	if err := c.finishRecord(response); err != nil {
		return err
	}
	c.rec.Buffer.Retain() // for the overlay; the log takes over the first reference
	fs, start := c.fs, telemetry.Now()
	log, ok := fs.cfg.Log.(PublishingLog)
	if !ok {
		fs.mu.Lock()
		defer fs.mu.Unlock()
		err := fs.cfg.Log.Append(c.rec, c.caller.IO.Ref())
		if err == nil {
			c.publish()
		}
		return c.appended(start, err)
	}
	return c.appended(start, log.AppendAndPublish(c.rec, c.caller.IO.Ref(), func(queue func()) {
		fs.mu.Lock()
		defer fs.mu.Unlock()
		queue()
		c.publish()
	}))
}

// finishRecord adds the counters and the response to the record, and encrypts its blocks.
func (c *change) finishRecord(response []byte) error {
	if cl := c.caller.Client; cl != nil && cl.ended {
		return ErrClientEnded
	}
	c.dropFullReservations()
	if c.counters != c.fs.counters {
		c.set(meta.CountersKey(), c.counters.Append(make([]byte, 0, 40)))
	}
	if c.xattrBytes != c.fs.xattrs.bytes {
		c.storeXattrBytes()
	}
	c.rec.Answer = response
	c.rec.Answered = append(c.fs.delivered.take(), c.rec.Answered...)
	return c.seal()
}

// appended traces an append that began at start, and handles its result.
func (c *change) appended(start int64, err error) error {
	c.caller.IO.Stage(telemetry.StageOverlay, c.began, start)
	c.caller.IO.Stage(telemetry.StageJournal, start, telemetry.Now())
	c.caller.IO.Record(uint64(c.rec.Name.Epoch), uint64(c.rec.Name.Seq))
	if err != nil {
		c.fs.delivered.add(c.rec.Answered...)
		return fmt.Errorf("append record %v: %w", c.rec.Name, err)
	}
	return nil
}

// publish adds the record to the overlay and the caches. FS.mu must have been held since before the
// log could apply the record. A read would otherwise combine the new store with the old caches.
func (c *change) publish() {
	fs := c.fs
	fs.seq, fs.nonces = c.rec.Name.Seq, 0
	first := fs.counters.NextBlob
	fs.counters, fs.xattrs.bytes = c.counters, c.xattrBytes
	fs.view.over.add(c.rec)
	fs.edges.take(c)
	c.caller.Changed = true
	c.refreshCaches()
	c.refreshReservations()
	c.refreshHighWater(first)
	c.refreshClients()
	c.report()
}

func (c *change) refreshCaches() {
	fs := c.fs
	for _, i := range c.inodes {
		if old, cached := fs.view.cache.inode(i.ino); !cached || old.Size != i.node.Size {
			*fs.resizes.of(i.ino) = fs.seq
		}
		fs.reaper.setLinked(i.ino, i.gone || i.node.Nlink > 0)
		if i.gone {
			fs.view.cache.deleteInode(i.ino)
			fs.readToEnd.set(i.ino, false)
		} else {
			fs.view.cache.putInode(i.ino, i.node)
		}
	}
	for _, ch := range c.chunks {
		if ch.gone {
			fs.view.cache.deleteChunk(ch.id)
		} else {
			fs.view.cache.putChunk(ch.id, ch.chunk)
		}
	}
	for _, n := range c.names {
		fs.view.cache.putDirent(n.id, n.dirent)
		if n.dirent.Ino != 0 {
			fs.view.names.add(n.id, meta.Ino(c.counters.NextIno))
		}
	}
}
