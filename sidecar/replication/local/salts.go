package local

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"math"
	"path/filepath"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/disk"
)

// While the store of a replica is being replaced, or where it is damaged, the salts that open the records of
// its journal are nowhere else: they are kept in a file (diskdir/FORMAT.md), or the replica could not start
// again. It has those of the checkpoint; newer ones are in the journal.

const (
	saltMagic = "RMRSALT1"
	saltBytes = 4 + seal.SaltSize
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func (r *Replica) saltFile() string { return filepath.Join(r.Dir.Path(), "salts") }

// Salts are those of a state, as their file has them.
type Salts []byte

// Add keeps the salt of a row of the metadata, if it has one.
func (s *Salts) Add(key, value []byte) {
	if len(key) == 5 && len(value) == 8+seal.SaltSize && key[0] == meta.SaltKey(0)[0] {
		*s = append(binary.LittleEndian.AppendUint32(*s, binary.BigEndian.Uint32(key[1:])), value[8:]...)
	}
}

// SaveSalts writes the salts that the store has, durably, unless the file has them: before a checkpoint says
// that the journal is needed from behind their records only. While there is no store, found are those of the
// state that replaces it.
func (r *Replica) SaveSalts(found Salts) (err error) {
	if r.Keys == nil {
		return nil
	}
	if s := r.Store(); s != nil {
		err := s.Scan(meta.SaltKey(0), append(meta.SaltKey(math.MaxUint32), 0), func(k, v []byte) error {
			found.Add(k, v)
			return nil
		})
		if err != nil {
			return err
		}
	}
	b := append([]byte(saltMagic), found...)
	b = binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
	if r.salts == nil {
		if r.salts, err = r.readSalts(); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	if bytes.Equal(b, r.salts) {
		return nil
	}
	if err := r.RetryWhileFull(func() error { return r.writeSalts(b) }); err != nil {
		return err
	}
	r.salts = b
	return nil
}

// writeSalts replaces the file: a crash leaves the old one, or the new one.
func (r *Replica) writeSalts(b []byte) error {
	tmp := r.saltFile() + ".new"
	f, err := r.FS.Create(tmp, disk.Category)
	if err != nil {
		return err
	}
	_, err = f.Write(b)
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	if err := r.FS.Rename(tmp, r.saltFile()); err != nil {
		return err
	}
	return disk.SyncDir(r.FS, r.Dir.Path())
}

func (r *Replica) readSalts() ([]byte, error) {
	f, err := r.FS.Open(r.saltFile())
	if err != nil {
		return nil, err
	}
	b, err := io.ReadAll(f)
	return b, errors.Join(err, f.Close())
}

// loadSalts learns what SaveSalts wrote. Without the file the journal's records may do.
func (r *Replica) loadSalts() error {
	if r.Keys == nil {
		return nil
	}
	b, err := r.readSalts()
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	body := len(b) - 4
	if body < len(saltMagic) || string(b[:len(saltMagic)]) != saltMagic ||
		(body-len(saltMagic))%saltBytes != 0 ||
		crc32.Checksum(b[:body], castagnoli) != binary.LittleEndian.Uint32(b[body:]) {
		return fmt.Errorf("%w: %s: invalid salts file of %d bytes", store.ErrDamaged, r.saltFile(), len(b))
	}
	for b = b[len(saltMagic):body]; len(b) > 0; b = b[saltBytes:] {
		incarnation := record.Incarnation(binary.LittleEndian.Uint32(b))
		if err := r.Keys.Learn(incarnation, b[4:saltBytes]); err != nil {
			return err
		}
	}
	return nil
}
