package check

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/replication/journal"
	"github.com/remora-storage/remora/internal/replication/recovery"
)

// replicaCheck holds the state for checking one replica.
type replicaCheck struct {
	*scope
	disk  *diskCheck
	path  string
	state diskdir.ReplicaState
	keys  *seal.Keys
	log   replicaLog

	overlay  *overlay
	store    *store.Store
	replayed bool
	result   Replica
}

// applyBatch bounds the records that go into the store in one batch.
const applyBatch = 128

func (d *diskCheck) replica(ctx context.Context, id diskdir.ID) error {
	path := filepath.Join(d.dir, "replicas", id.String())
	r := &replicaCheck{scope: d.checker.scope(path), disk: d, path: path, result: Replica{Path: path, ID: id}}
	err := r.run(ctx, id)
	d.out.Replicas = append(d.out.Replicas, r.result)
	return err
}

func (r *replicaCheck) run(ctx context.Context, id diskdir.ID) (err error) {
	defer func() {
		// Corrupt data may make a library panic, which must not stop the check of the other
		// replicas.
		if p := recover(); p != nil {
			r.find(r.path, "replica", "", "panic while reading the replica: %v", p)
			err = nil
		}
	}()
	known, err := r.superblock(id)
	if err != nil || !known {
		return err
	}
	r.result.Group, r.result.Volume, r.result.VolumeUID = r.state.Group, r.state.Volume, r.state.VolumeUID
	r.result.Checkpoint, r.result.Index = r.state.Checkpoint.Index, r.state.Checkpoint.Index
	if journal.LSN(r.state.JournalFrom) < r.disk.sum.From && diskdir.IsRetired(r.disk.cfg.FS, r.path) {
		r.note(r.path, "replica", "", "removed from its replica group; the journal no longer retains its records")
		return nil
	}
	if r.state.Witness {
		r.note(r.path, "replica", "", "a witness: it stores only journal records, which were checked with the journal")
		return nil
	}
	if r.state.GroupState.Installing {
		r.note(r.path, "replica", "", notChecked+"a state transfer from a peer is in progress")
		return nil
	}
	if !r.files() {
		return nil
	}
	replay := r.journal()
	if r.keys, err = r.disk.keys(r.state.Volume, r.state.VolumeUID, r.path); err != nil {
		r.find(r.path, "key", "", "%v: metadata and arena were not checked", err)
		return nil
	}
	if err := r.open(ctx); err != nil || r.store == nil {
		return err
	}
	defer func() { err = errors.Join(err, r.close()) }()
	if err := errors.Join(r.manifest(), r.tables(ctx)); err != nil {
		return err
	}
	if replay && !(r.history() && r.replay(ctx)) {
		// A partially applied log is not a valid state. Check the last flush instead.
		if err := errors.Join(ctx.Err(), r.close()); err != nil {
			return err
		}
		if err := r.open(ctx); err != nil || r.store == nil {
			return err
		}
	}
	if err := r.content(ctx); err != nil || !r.replayed {
		return err
	}
	if err := errors.Join(r.fileSystem(ctx), r.frozen(ctx)); err != nil || !r.isReplicated() {
		return err
	}
	return r.digest(ctx)
}

// digest computes the content digest that is compared with other replicas of the volume.
func (r *replicaCheck) digest(ctx context.Context) error {
	d, err := r.store.Digest(ctx)
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case errors.Is(err, store.ErrIncomplete):
	case err != nil:
		r.find(r.path, "digest", "", "%v", err)
	default:
		r.result.Digest = hex.EncodeToString(d.Sum[:])
	}
	return nil
}

// superblock checks the replica's superblock and that the replica belongs in this directory. It
// returns false if the rest of the replica cannot be checked.
func (r *replicaCheck) superblock(id diskdir.ID) (bool, error) {
	on, path := r.disk.cfg.FS, filepath.Join(r.path, "superblock")
	used := isDir(on, filepath.Join(r.path, "meta")) || exists(on, filepath.Join(r.path, "arena"))
	s, err := diskdir.InspectSuper(on, r.path)
	missing := errors.Is(err, fs.ErrNotExist)
	if err != nil && !missing {
		return false, err
	}
	if !used && (missing || s.Copies[0].Blank && s.Copies[1].Blank) {
		r.note(path, "superblock", "", "not written yet: the sidecar exited while creating this replica, which is unused")
		return false, nil
	}
	if missing {
		r.find(path, "superblock", "", "the file is missing: the replica cannot be opened")
		return false, nil
	}
	if r.state, err = s.Replica(); err != nil {
		r.findWith(adviceForSuperblock(&s), path, "superblock", "both copies", "%v: the replica cannot be opened", err)
		return false, nil
	}
	r.disk.superblockCopies(path, &s, !used)
	if r.state.Replica != id || r.state.DiskID != r.disk.info.DiskID {
		r.find(path, "superblock", "", "found replica %v of disk %s, expected replica %v of disk %s: "+
			"a replica cannot be copied; a new one must be rebuilt from its peers",
			r.state.Replica, r.state.DiskID, id, r.disk.info.DiskID)
		return false, nil
	}
	return true, nil
}

// files checks that the replica's metadata directory and arena exist. It returns false if the rest
// of the replica cannot be checked.
func (r *replicaCheck) files() bool {
	on, begun := r.disk.cfg.FS, r.state.JournalFrom != 0
	if !begun && !isDir(on, filepath.Join(r.path, "meta")) {
		r.note(r.path, "replica", "", "created but never opened")
		return false
	}
	if begun && !isDir(on, filepath.Join(r.path, "meta")) {
		r.find(filepath.Join(r.path, "meta"), "metadata", "", "the directory is missing: the replica is lost")
		return false
	}
	if begun && !exists(on, filepath.Join(r.path, "arena")) {
		r.find(filepath.Join(r.path, "arena"), "arena", "", "the file is missing: the content of all files is lost")
	}
	return true
}

// journal checks that the journal covers everything after the replica's last checkpoint. It returns
// false if the log cannot be applied.
func (r *replicaCheck) journal() bool {
	d := r.disk
	path := filepath.Join(d.dir, "journal")
	from, sum := journal.LSN(r.state.JournalFrom), d.sum
	switch {
	case d.broken:
		r.note(r.path, "replica", "", "the journal is corrupt: checking the metadata as of its last flush and skipping the arena")
		return false
	case from == 0:
	case sum.Segments+sum.Free == 0:
		r.find(path, "journal", "", "is empty: the records after this replica's last checkpoint (index %d) are lost",
			r.state.Checkpoint.Index)
		return false
	case from < sum.From:
		r.find(path, "journal", fmt.Sprintf("LSN %d", from),
			"replica %v needs the journal from this position, but the journal starts at %d", r.state.Replica, sum.From)
		return false
	case from > sum.End && from != sum.Next:
		r.find(path, "journal", fmt.Sprintf("LSN %d", sum.End),
			"ends here, but the checkpoint of replica %v recorded it as synced up to %d", r.state.Replica, from)
		return false
	}
	return true
}

// history decodes the replica's records in the journal. It returns false if the log cannot be
// applied.
func (r *replicaCheck) history() bool {
	d, path := r.disk, filepath.Join(r.disk.dir, "journal")
	frames := &frameCheck{scope: r.scope, dir: path, segmentBytes: d.info.SegmentBytes}
	h := d.logs.Of(recovery.Key{Group: r.state.Group, Replica: r.state.Replica})
	h.Records(r.keys, frames.record)
	if err := r.readLog(h); err != nil {
		r.find(path, "log", "replica "+r.state.Replica.String(), "%v: the log cannot be applied", err)
		return false
	}
	r.names(path)
	return true
}

// names checks that the records in the log are consecutive. A volume with a single replica has no
// competing owner, so every record in its log must be accepted.
func (r *replicaCheck) names(path string) {
	a := r.state.Checkpoint.Acceptance
	for _, e := range r.log.Bound {
		if r.isReplicated() { // the log of a replica group may also hold rejected records
			break
		}
		if !a.Step(e.Record.Kind, e.Record.Name) {
			r.find(path, "log", fmt.Sprintf("index %d (LSN %d)", e.Index, uint64(e.LSN)),
				"record %v does not follow %d/%d/%d, so it is not accepted",
				e.Record.Name, a.Epoch, a.Incarnation, a.Last)
		}
	}
	if r.result.Unbound = len(r.log.Unbound); r.result.Unbound > 0 {
		r.note(path, "log", "replica "+r.state.Replica.String(),
			"%s acknowledged to the application but not committed: the next owner proposes them again",
			count(r.result.Unbound, "record"))
	}
}

// isReplicated reports whether the replica has or had peers. If so, its log may end with entries
// that were never committed.
func (r *replicaCheck) isReplicated() bool { return r.state.GroupState.Members != nil }

// open opens the store on an overlay. If that fails, it reports a finding and leaves r.store nil.
func (r *replicaCheck) open(ctx context.Context) error {
	r.overlay, r.store = newOverlay(r.disk.cfg.FS), nil
	cfg := store.Config{FS: r.overlay, Dir: r.path, Checkpoint: r.state.Checkpoint, Keys: r.keys, Rand: rand.Reader,
		MemTableBytes: 64 << 20, Offline: true, Logger: quietLogger()}
	s, err := store.Open(cfg)
	if err == nil {
		r.store = s
		return nil
	}
	meta := filepath.Join(r.path, "meta")
	switch {
	case r.keyIsWrong():
		r.find(r.path, "key", "", "the key decrypts no metadata file, so it is probably the key of another volume named %s: "+
			"pass the directory with this volume's key to --keys", r.state.Volume)
		return r.overlay.close()
	case !errors.Is(err, store.ErrCorrupt): // a newer format, or an error of the operating system
		r.findWith(noAdvice, meta, "metadata", "", "not checked: %v", err)
		return r.overlay.close()
	}
	r.find(meta, "metadata", "", "cannot open the store: %v", err)
	return errors.Join(r.findCorruptTables(ctx, cfg), ctx.Err(), r.overlay.close())
}

// findCorruptTables verifies each table file to find out why the store cannot be opened. It may
// also report obsolete tables.
func (r *replicaCheck) findCorruptTables(ctx context.Context, cfg store.Config) error {
	names, err := r.disk.cfg.FS.List(filepath.Join(r.path, "meta"))
	if err != nil {
		return err
	}
	slices.Sort(names)
	for _, n := range names {
		if !strings.HasSuffix(n, ".sst") || ctx.Err() != nil {
			continue
		}
		if err := store.VerifyTable(ctx, cfg, n); err != nil {
			r.find(filepath.Join(r.path, "meta", n), "metadata", "table", "%v", err)
		}
	}
	return nil
}

func (r *replicaCheck) close() error {
	if r.store == nil {
		return nil
	}
	err := errors.Join(r.store.Close(), r.overlay.close())
	r.store = nil
	return err
}

// tables reads every block of the metadata's files.
func (r *replicaCheck) tables(ctx context.Context) error {
	meta := filepath.Join(r.path, "meta")
	err := r.store.VerifyTables(ctx, func(file string, err error) {
		r.find(filepath.Join(meta, file), "metadata", "table", "%v: the table's contents are lost or corrupt", err)
	})
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil {
		r.find(meta, "metadata", "levels", "%v", err)
	}
	return nil
}

// replay applies the log after the checkpoint, as recovery does, and reports whether that
// succeeded.
func (r *replicaCheck) replay(ctx context.Context) bool {
	if err := r.store.Filler.Adopt(recovery.StoreEntries(slices.Concat(r.log.Bound, r.log.Open, r.log.Unbound))); err != nil {
		r.find(r.path, "log", "", "recovery cannot apply the log: %v", err)
		return false
	}
	if !r.apply(ctx, r.log.Bound) || !r.replayPending(ctx) {
		return false
	}
	at, err := r.store.EndReplay()
	if err != nil {
		r.find(r.path, "log", fmt.Sprintf("index %d", r.log.Last), "cannot finish recovery: %v", err)
		return false
	}
	r.replayed, r.result.Index = true, at.Index
	return true
}

// apply applies the next entries of the log, and reports whether that succeeded.
func (r *replicaCheck) apply(ctx context.Context, entries []recovery.Entry) bool {
	for batch := range slices.Chunk(entries, applyBatch) {
		err := r.store.Apply(recovery.StoreEntries(batch))
		if ctx.Err() != nil {
			return false
		}
		if err != nil {
			r.find(r.path, "log", fmt.Sprintf("indexes %d to %d", batch[0].Index, batch[len(batch)-1].Index),
				"recovery cannot apply the log: %v", err)
			return false
		}
	}
	return true
}

// replicaLog holds a replica's journal entries after its checkpoint.
type replicaLog struct {
	Bound   []recovery.Entry // committed entries, which recovery applies
	Open    []recovery.Entry // later entries, which the replica group may still discard
	Unbound []recovery.Entry // acknowledged records without an index, which the next owner proposes again
	Last    record.Index
}

// readLog builds r.log from the replica's journal history, as recovery does.
func (r *replicaCheck) readLog(h *recovery.History) error {
	from, commit := r.state.Checkpoint, h.Last
	if r.isReplicated() { // entries that the store has applied are known to be committed
		commit = max(from.Index, r.store.Opened(), record.Index(h.Hard.Commit))
	}
	log, answered, err := h.Log(from, commit, r.keys)
	n := 0
	for n < len(log) && log[n].Index <= commit {
		n++
	}
	r.log = replicaLog{Bound: log[:n], Open: log[n:], Unbound: answered, Last: max(from.Index, h.Last)}
	return err
}

// blobName formats a blob ID for a finding.
func blobName(id record.BlobID) string { return fmt.Sprintf("blob %d", id) }
