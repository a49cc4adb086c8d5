package diskdir

import (
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/disk"
)

var (
	diskMagic    = [8]byte{'R', 'M', 'R', 'D', 'I', 'S', 'K', '1'}
	replicaMagic = [8]byte{'R', 'M', 'R', 'R', 'E', 'P', 'L', '1'}
)

// ID is a random, nonzero 64-bit identifier of a replica or a replica group.
type ID uint64

// String formats the ID as 16 hexadecimal digits.
func (id ID) String() string { return fmt.Sprintf("%016x", uint64(id)) }

// ParseID parses the output of ID.String.
func ParseID(s string) (ID, error) {
	v, err := strconv.ParseUint(s, 16, 64)
	if err != nil || len(s) != 16 || v == 0 {
		return 0, fmt.Errorf("ID %q: want 16 hexadecimal digits, not all 0", s)
	}
	return ID(v), nil
}

// MarshalText encodes the ID in the format of String.
func (id ID) MarshalText() ([]byte, error) { return []byte(id.String()), nil }

// UnmarshalText decodes an ID in the format of String.
func (id *ID) UnmarshalText(b []byte) (err error) {
	*id, err = ParseID(string(b))
	return err
}

// NewID generates an ID from a source of randomness.
func NewID(random io.Reader) (ID, error) {
	for {
		var b [8]byte
		if _, err := io.ReadFull(random, b[:]); err != nil {
			return 0, fmt.Errorf("generate random ID: %w", err)
		}
		if b != [8]byte{} {
			return ParseID(hex.EncodeToString(b[:]))
		}
	}
}

// diskSuper is the superblock of a disk directory.
type diskSuper struct {
	DiskID       string `json:"diskID"` // 32 hexadecimal digits
	Tenant       string `json:"tenant"`
	SegmentBytes int64  `json:"segmentBytes"`
}

// Dir is an open disk directory, locked against other processes.
type Dir struct {
	fs    disk.FS
	path  string
	super diskSuper
	block *superblock
	lock  io.Closer
}

// ErrInUse means that another process has locked the disk directory.
var ErrInUse = errors.New("disk directory is in use by another process")

// Open locks and opens the disk directory at path, and initializes it if it is missing or empty. It
// returns ErrInUse if another process has locked it.
func Open(fs disk.FS, path, tenant string, segmentBytes int64, random io.Reader) (*Dir, error) {
	if err := fs.MkdirAll(path, 0o700); err != nil {
		return nil, fmt.Errorf("create disk directory: %w", err)
	}
	lock, err := lockOf(fs, path)
	if err != nil {
		return nil, err
	}
	d := &Dir{fs: fs, path: path, lock: lock}
	if err := d.open(tenant, segmentBytes, random); err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

// lockOf locks a disk directory. If the directory is in use, the error names the lock's holder when
// possible.
func lockOf(fs disk.FS, path string) (io.Closer, error) {
	file := filepath.Join(path, "lock")
	lock, err := fs.Lock(file)
	switch {
	case err == nil:
		return lock, nil
	// The lock file cannot be opened, so it is unknown whether the directory is in use.
	case errors.As(err, new(*os.PathError)):
		return nil, fmt.Errorf("lock the disk directory: %w", err)
	// Another process holds the lock, so calling HeldBy cannot release a lock of this process.
	case errors.Is(err, unix.EAGAIN) || errors.Is(err, unix.EACCES):
		if by := disk.HeldBy(fs, file); by != "" {
			return nil, fmt.Errorf("%w: %s is locked by %s", ErrInUse, path, by)
		}
	}
	return nil, fmt.Errorf("%w: %s: %w", ErrInUse, path, err)
}

func (d *Dir) open(tenant string, segmentBytes int64, random io.Reader) error {
	names, err := d.fs.List(d.path)
	if err != nil {
		return err
	}
	if len(names) > 1 && !d.uninitialized(names) { // the directory contains more than the lock file
		if d.block, err = openSuper(d.fs, d.path, diskMagic, &d.super); err != nil {
			return err
		}
		if d.super.Tenant != tenant {
			return &NotOursError{d.path, fmt.Sprintf("belongs to tenant %q, not %q", d.super.Tenant, tenant), true}
		}
		// The creating process may have crashed before the directory was fully synced. Sync it now,
		// so that a power cut cannot lose the directory along with the durable data inside it.
		err = errors.Join(d.block.harden(d.fs), disk.SyncDir(d.fs, filepath.Dir(d.path)))
		// Repair the corrupt copy now, because checkpoints never rewrite this superblock.
		if err == nil && d.block.corrupt {
			err = d.block.save(d.super)
		}
		return err
	}
	id := make([]byte, 16)
	if _, err := io.ReadFull(random, id); err != nil {
		return fmt.Errorf("generate disk ID: %w", err)
	}
	d.super = diskSuper{DiskID: hex.EncodeToString(id), Tenant: tenant, SegmentBytes: segmentBytes}
	if d.block, err = createSuper(d.fs, d.path, diskMagic, d.super); err != nil {
		return fmt.Errorf("initialize disk directory: %w", err)
	}
	return disk.SyncDir(d.fs, filepath.Dir(d.path))
}

// uninitialized reports whether the directory's creator crashed before it wrote the superblock.
func (d *Dir) uninitialized(names []string) bool {
	for _, n := range names {
		if n != "lock" && n != "superblock" {
			return false
		}
	}
	s, err := InspectSuper(d.fs, d.path)
	return err == nil && s.Copies[0].Blank && s.Copies[1].Blank
}

// Path returns the path of the disk directory.
func (d *Dir) Path() string { return d.path }

// JournalDir returns the path of the journal's directory.
func (d *Dir) JournalDir() string { return filepath.Join(d.path, "journal") }

// SegmentBytes returns the size of each journal segment.
func (d *Dir) SegmentBytes() int64 { return d.super.SegmentBytes }

// DiskID returns the ID that ties the journal to this disk directory.
func (d *Dir) DiskID() (id [16]byte) {
	b, err := hex.DecodeString(d.super.DiskID)
	if err == nil {
		copy(id[:], b)
	}
	return id
}

// Close closes and unlocks the disk directory.
func (d *Dir) Close() error {
	var err error
	if d.block != nil {
		err = d.block.close()
	}
	return errors.Join(err, d.lock.Close())
}

// ReplicaInfo identifies a replica and its volume. It never changes.
type ReplicaInfo struct {
	Replica   ID     `json:"replica"`
	Group     ID     `json:"group"`
	VolumeUID string `json:"volumeUID"`
	Volume    string `json:"volume"`
	Witness   bool   `json:"witness,omitempty"` // a witness has only a log and no store
	DiskID    string `json:"diskID"`            // detects a replica that was copied to another disk directory
}

type replicaSuper struct {
	ReplicaInfo
	Checkpoint checkpointJSON `json:"checkpoint"`
}

type checkpointJSON struct {
	Index       uint64 `json:"index"`
	Epoch       uint64 `json:"epoch"`
	Incarnation uint32 `json:"incarnation"`
	Seq         uint64 `json:"seq"`
	JournalFrom uint64 `json:"journalFrom"`
	// The following fields are only set for a replica that has or had peers; see GroupState.
	Term       uint64      `json:"term,omitempty"`
	Members    []byte      `json:"members,omitzero"` // an empty value differs from nil
	Terms      [][2]uint64 `json:"terms,omitempty"`
	Installing bool        `json:"installing,omitempty"`
}

// GroupState is the Raft state that a replica with peers saves with its checkpoint.
type GroupState struct {
	Term uint64 // Raft term of the checkpoint's index
	// Members is the group's membership at the checkpoint, as encoded by package consensus. It is
	// nil if the replica has never had peers.
	Members []byte
	// Installing is set while a state transfer replaces the store. The metadata is unusable until
	// the transfer completes, but blobs may be reused.
	Installing bool
	// Terms lists the terms of the log up to the checkpoint, as pairs of first index and term.
	Terms [][2]uint64
}

// Replica is an open replica directory.
type Replica struct {
	path  string
	super replicaSuper
	block *superblock
}

// ReplicaPath returns the directory of a replica.
func (d *Dir) ReplicaPath(id ID) string { return filepath.Join(d.path, "replicas", id.String()) }

// ArenaPath returns the path of a replica's arena (its data file) in the disk directory dir.
func ArenaPath(dir string, id ID) string { return filepath.Join(dir, "replicas", id.String(), "arena") }

// Replicas lists the readable replicas in the disk directory.
func (d *Dir) Replicas() ([]ReplicaInfo, error) {
	parent := filepath.Join(d.path, "replicas")
	if _, err := d.fs.Stat(parent); err != nil {
		return nil, nil //nolint:nilerr // no replica has been created yet
	}
	names, err := d.fs.List(parent)
	if err != nil {
		return nil, err
	}
	var infos []ReplicaInfo
	for _, n := range names {
		id, err := ParseID(n)
		if err != nil {
			continue
		}
		r, err := d.readReplica(id)
		if err != nil {
			// The replica is half created or corrupt. OpenReplica reports the error if the replica
			// is needed.
			continue
		}
		infos = append(infos, r.super.ReplicaInfo)
		if err := r.Close(); err != nil {
			return nil, err
		}
	}
	return infos, nil
}

// CheckJournal returns an error if the journal is missing although a replica needs it. Opening the
// journal would otherwise create an empty one.
func (d *Dir) CheckJournal() error {
	names, err := d.fs.List(d.JournalDir())
	if err == nil && slices.ContainsFunc(names, func(n string) bool { return filepath.Ext(n) == ".seg" }) {
		return nil
	}
	infos, err := d.Replicas()
	if err != nil {
		return err
	}
	for _, info := range infos {
		r, err := d.OpenReplica(info.Replica)
		if err != nil {
			return err
		}
		from := r.JournalFrom()
		if err := r.Close(); err != nil {
			return err
		}
		if from > 0 {
			reason := fmt.Sprintf("replica %v needs the journal from position %d, but the journal is missing",
				info.Replica, from)
			return &NotOursError{d.JournalDir(), reason, false}
		}
	}
	return nil
}

// CreateReplica creates an empty replica, which is durable when the call returns.
func (d *Dir) CreateReplica(info ReplicaInfo) (*Replica, error) {
	info.DiskID = d.super.DiskID
	path := d.ReplicaPath(info.Replica)
	if err := d.fs.MkdirAll(path, 0o700); err != nil {
		return nil, fmt.Errorf("create replica: %w", err)
	}
	r := &Replica{path: path, super: replicaSuper{ReplicaInfo: info}}
	var err error
	if r.block, err = createSuper(d.fs, path, replicaMagic, r.super); err != nil {
		return nil, fmt.Errorf("create replica: %w", err)
	}
	err = errors.Join(disk.SyncDir(d.fs, filepath.Dir(path)), disk.SyncDir(d.fs, d.path))
	if err != nil {
		return nil, errors.Join(fmt.Errorf("create replica: %w", err), r.Close())
	}
	return r, nil
}

// RemoveUnused removes a replica that CreateReplica created but whose ID was never published. As a
// safeguard, it returns an error if the replica has a checkpoint, Raft state, or any file other
// than the superblock and the listed files.
func (d *Dir) RemoveUnused(id ID, files ...string) error {
	r, err := d.readReplica(id)
	if err != nil {
		return err
	}
	path, used := r.path, !reflect.DeepEqual(r.super.Checkpoint, checkpointJSON{})
	if err := r.Close(); err != nil {
		return err
	}
	names, err := d.fs.List(path)
	if err != nil {
		return err
	}
	for _, n := range names {
		if n != "superblock" && !slices.Contains(files, n) {
			return fmt.Errorf("cannot remove replica %v: it contains %s, so it was used", id, n)
		}
	}
	if used {
		return fmt.Errorf("cannot remove replica %v: it has a checkpoint or Raft state, so it was used", id)
	}
	// A crash during the removal leaves a partial directory, which Replicas skips.
	if err := d.fs.RemoveAll(path); err != nil {
		return err
	}
	return disk.SyncDir(d.fs, filepath.Dir(path))
}

// OpenReplica opens a replica by its ID and makes its superblock durable. The previous process may
// have crashed before syncing the superblock, and the caller will rely on its contents.
func (d *Dir) OpenReplica(id ID) (*Replica, error) {
	r, err := d.readReplica(id)
	if err != nil {
		return nil, err
	}
	if err := errors.Join(r.block.harden(d.fs), disk.SyncDir(d.fs, filepath.Dir(r.path))); err != nil {
		return nil, errors.Join(err, r.Close())
	}
	return r, nil
}

// readReplica is like OpenReplica but does not make the superblock durable.
func (d *Dir) readReplica(id ID) (*Replica, error) {
	r := &Replica{path: d.ReplicaPath(id)}
	var err error
	if r.block, err = openSuper(d.fs, r.path, replicaMagic, &r.super); err != nil {
		return nil, err
	}
	if r.super.Replica != id || r.super.DiskID != d.super.DiskID {
		reason := fmt.Sprintf("is a copy of replica %v of disk %s; a replica cannot be copied, "+
			"create a new one and let it rebuild from its peers", r.super.Replica, r.super.DiskID)
		return nil, errors.Join(&NotOursError{r.path, reason, false}, r.Close())
	}
	return r, nil
}

// Path returns the replica's directory.
func (r *Replica) Path() string { return r.path }

// Info returns the identity of the replica and its volume.
func (r *Replica) Info() ReplicaInfo { return r.super.ReplicaInfo }

// Checkpoint returns the log position up to which the store is durable.
func (r *Replica) Checkpoint() store.Checkpoint {
	c := r.super.Checkpoint
	return store.Checkpoint{Index: record.Index(c.Index), Acceptance: record.Acceptance{
		Epoch: record.Epoch(c.Epoch), Incarnation: record.Incarnation(c.Incarnation), Last: record.Seq(c.Seq)}}
}

// JournalFrom returns the journal position from which this replica needs the journal. A gap after
// that position means data loss.
func (r *Replica) JournalFrom() uint64 { return r.super.Checkpoint.JournalFrom }

// SaveCheckpoint durably saves a checkpoint, with the journal position from which replay must
// start.
func (r *Replica) SaveCheckpoint(c store.Checkpoint, journalFrom uint64) error {
	return r.SaveGroupCheckpoint(c, journalFrom, r.GroupState())
}

// SaveGroupCheckpoint is like SaveCheckpoint but also saves the Raft state. After an error, the
// disk may hold either checkpoint. The Replica then keeps reporting the old one, which is safe
// because it retains more of the journal.
func (r *Replica) SaveGroupCheckpoint(c store.Checkpoint, journalFrom uint64, g GroupState) error {
	super := r.super
	super.Checkpoint = checkpointJSON{uint64(c.Index), uint64(c.Acceptance.Epoch), uint32(c.Acceptance.Incarnation), uint64(c.Acceptance.Last), journalFrom,
		g.Term, g.Members, g.Terms, g.Installing}
	if err := r.block.save(super); err != nil {
		return err
	}
	// Assign only the checkpoint, because Info reads the other fields concurrently.
	r.super.Checkpoint = super.Checkpoint
	return nil
}

// GroupState returns the Raft state that SaveGroupCheckpoint saved.
func (r *Replica) GroupState() GroupState {
	c := r.super.Checkpoint
	return GroupState{c.Term, c.Members, c.Installing, c.Terms}
}

// Close closes the replica's superblock.
func (r *Replica) Close() error { return r.block.close() }
