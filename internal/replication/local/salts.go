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

// Decrypting the records in the journal requires the salts in the store's metadata. A replica must
// be able to start while its store is corrupt or being replaced, so the salts are also kept in a
// separate file (see cachefs/diskdir/FORMAT.md). The file has the salts as of the checkpoint; newer
// salts are in the journal.

const (
	saltMagic = "RMRSALT1"
	saltBytes = 4 + seal.SaltSize
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func (r *Replica) saltFile() string { return filepath.Join(r.Dir.Path(), "salts") }

// Salts is a list of salts, encoded as in the salts file.
type Salts []byte

// Add appends the salt from a metadata row. It ignores rows that are not salts.
func (s *Salts) Add(key, value []byte) {
	if len(key) == 5 && len(value) == 8+seal.SaltSize && key[0] == meta.SaltKey(0)[0] {
		*s = append(binary.LittleEndian.AppendUint32(*s, binary.BigEndian.Uint32(key[1:])), value[8:]...)
	}
}

// SaveSalts durably writes the store's salts to the salts file, unless the file is already current.
// It must run before a checkpoint releases the journal records that contain those salts. If there
// is no store, found provides the salts of the transferred state.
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

// writeSalts replaces the salts file atomically.
func (r *Replica) writeSalts(b []byte) error {
	return disk.ReplaceFile(r.FS, r.saltFile(), b)
}

func (r *Replica) readSalts() ([]byte, error) {
	f, err := r.FS.Open(r.saltFile())
	if err != nil {
		return nil, err
	}
	b, err := io.ReadAll(f)
	return b, errors.Join(err, f.Close())
}

// loadSalts loads the salts that SaveSalts wrote. A missing file is not an error, because the
// journal may contain all the salts that are needed.
func (r *Replica) loadSalts() error {
	if r.Keys == nil {
		return nil
	}
	b, err := r.readSalts()
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return disk.MarkBadSector(r.FS, r.Dir.Path(), err)
	}
	body := len(b) - 4
	if body < len(saltMagic) || string(b[:len(saltMagic)]) != saltMagic ||
		(body-len(saltMagic))%saltBytes != 0 ||
		crc32.Checksum(b[:body], castagnoli) != binary.LittleEndian.Uint32(b[body:]) {
		return fmt.Errorf("%w: %s: invalid salts file of %d bytes", store.ErrCorrupt, r.saltFile(), len(b))
	}
	for b = b[len(saltMagic):body]; len(b) > 0; b = b[saltBytes:] {
		incarnation := record.Incarnation(binary.LittleEndian.Uint32(b))
		if err := r.Keys.Learn(incarnation, b[4:saltBytes]); err != nil {
			return err
		}
	}
	return nil
}
