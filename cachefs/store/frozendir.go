package store

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/disk"
)

// These are the file names and the magic number of frozen states (see FORMAT.md).
const (
	frozenDir   = "frozen"
	headerFile  = "header"
	undoFile    = "undo"
	headerMagic = "RMF1"
)

// frozenHeader describes a frozen state. The state is valid only while its header file exists.
type frozenHeader struct {
	Label
	Index    record.Index  `json:"index"`
	Change   meta.Change   `json:"change"`   // the newest change in the state
	LastBlob record.BlobID `json:"lastBlob"` // the state has no arena data for higher blob IDs
}

func (h *frozenHeader) encode() ([]byte, error) {
	body, err := json.Marshal(h)
	return append(binary.LittleEndian.AppendUint32([]byte(headerMagic), record.Checksum(body)), body...), err
}

func (h *frozenHeader) decode(b []byte) error {
	b, ok := bytes.CutPrefix(b, []byte(headerMagic))
	if !ok || len(b) < 4 || binary.LittleEndian.Uint32(b) != record.Checksum(b[4:]) {
		return errors.New("snapshot header is corrupt or was written by a newer version")
	}
	return json.Unmarshal(b[4:], h)
}

// create creates the frozen state's directory. It writes the header last.
func (f *Frozen) create() error {
	on, path := f.s.cfg.FS, filepath.Join(f.dir, headerFile)
	header, err := f.encode()
	if err != nil {
		return err
	}
	// Pebble's checkpoint also creates and syncs the parent directories.
	if err := f.s.db.pebble.Checkpoint(filepath.Join(f.dir, "meta")); err != nil {
		return err
	}
	if err := f.undo.open(on, filepath.Join(f.dir, undoFile)); err != nil {
		return err
	}
	return disk.ReplaceFile(on, path, header)
}

func (f *Frozen) removeHeader() error {
	if err := ignoreMissing(f.s.cfg.FS.Remove(filepath.Join(f.dir, headerFile))); err != nil {
		return err
	}
	return ignoreMissing(disk.SyncDir(f.s.cfg.FS, f.dir))
}

func ignoreMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// loadFrozen loads the frozen states from disk, and removes incomplete and unreadable ones.
func (s *Freezer) loadFrozen() error {
	dir := filepath.Join(s.cfg.Dir, frozenDir)
	names, err := s.cfg.FS.List(dir)
	if err != nil {
		return ignoreMissing(err)
	}
	var numbers []int
	for _, name := range names {
		if n, err := strconv.Atoi(name); err == nil && strconv.Itoa(n) == name {
			numbers = append(numbers, n)
		}
	}
	slices.Sort(numbers)
	s.frozen.unreadable = map[string]error{}
	for _, s.frozen.last = range numbers {
		f := s.newFrozen(s.frozen.last)
		switch err := f.load(); {
		case err == nil:
			s.frozen.add(f)
		case errors.Is(err, fs.ErrNotExist):
			f.Drop()
		default:
			s.frozen.unreadable[f.dir] = err
			f.Abort(err)
		}
	}
	return disk.SyncDir(s.cfg.FS, dir)
}

// UnreadableFrozen returns the frozen states that Open aborted, as a map from directory to error.
func (s *Freezer) UnreadableFrozen() map[string]error { return s.frozen.unreadable }

func (f *Frozen) load() error {
	on := f.s.cfg.FS
	file, err := on.Open(filepath.Join(f.dir, headerFile))
	if err != nil {
		return err
	}
	b, err := io.ReadAll(file)
	if err = errors.Join(err, file.Close()); err != nil {
		return err
	}
	if err := f.decode(b); err != nil {
		return err
	}
	if f.Index > f.s.opened {
		return fmt.Errorf("snapshot is at index %d, ahead of the replica's metadata at %d", f.Index, f.s.opened)
	}
	if err := f.undo.open(on, filepath.Join(f.dir, undoFile)); err != nil {
		return err
	}
	return disk.SyncDir(on, f.dir) // the creating process may have crashed before this sync
}

// removeFrozen deletes all frozen states of a store that a state transfer is about to replace.
func removeFrozen(cfg Config) error {
	dir := filepath.Join(cfg.Dir, frozenDir)
	names, err := cfg.FS.List(dir)
	if len(names) == 0 {
		return ignoreMissing(err)
	}
	cfg.Logger.Error(abortedMessage, "snapshots", len(names), "err", "a state transfer from a peer is replacing the replica")
	if err := cfg.FS.RemoveAll(dir); err != nil {
		return err
	}
	return disk.SyncDir(cfg.FS, cfg.Dir)
}
