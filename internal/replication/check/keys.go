package check

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/cachefs/seal/sealfs"
)

// keys returns the keys that decrypt a volume's replica, or nil if the replica is not encrypted. It
// returns an error if a required key file is missing or invalid. It prefers the file that remora key
// recover writes, whose name has the ID, because a later volume may have the same name.
func (d *diskCheck) keys(volume, id, replicaPath string) (*seal.Keys, error) {
	var looked []string
	for _, path := range slices.Concat(d.keyFiles(volume+"@"+id), d.keyFiles(volume)) {
		b, err := d.readFile(path)
		if errors.Is(err, fs.ErrNotExist) {
			looked = append(looked, path)
			continue
		}
		var key []byte
		if err == nil {
			key, err = seal.ParseKeyFile(b)
		}
		if err != nil {
			return nil, fmt.Errorf("key file %s: %w", path, err)
		}
		return seal.New(key, d.info.Tenant)
	}
	encrypted, err := d.encrypted(filepath.Join(replicaPath, "meta"))
	if err == nil && encrypted {
		err = fmt.Errorf("the replica is encrypted, but there is no key file; looked for %s: "+
			"pass the key directory with --keys", strings.Join(looked, ", "))
	}
	return nil, err
}

// keyFiles returns the possible paths of a volume's key file: below Config.KeyDir, or else in the
// remora dev directory.
func (d *diskCheck) keyFiles(volume string) []string {
	file := volume + ".key"
	if dir := d.cfg.KeyDir; dir != "" {
		return []string{filepath.Join(dir, d.info.Tenant, file), filepath.Join(dir, file)}
	}
	// The disk directory is DIR/nodes/<node>/<tenant>/disk-N, and its keys are in
	// DIR/keys/<tenant>.
	return []string{filepath.Join(d.dir, "..", "..", "..", "..", "keys", d.info.Tenant, file)}
}

func (d *diskCheck) readFile(path string) ([]byte, error) {
	f, err := d.cfg.FS.Open(path)
	if err != nil {
		return nil, err
	}
	b, err := io.ReadAll(io.LimitReader(f, 4096))
	return b, errors.Join(err, f.Close())
}

// encrypted reports whether the metadata is encrypted, based on its MANIFEST files.
func (d *diskCheck) encrypted(meta string) (bool, error) {
	names, err := d.cfg.FS.List(meta)
	if err != nil {
		return false, err
	}
	for _, n := range names {
		if !strings.HasPrefix(n, "MANIFEST-") {
			continue
		}
		if is, err := sealfs.Sealed(d.cfg.FS, filepath.Join(meta, n)); is || err != nil {
			return is, err
		}
	}
	return false, nil
}

// keyIsWrong reports whether the metadata has multiple encrypted files and the key decrypts the
// start of none of them. Corruption rarely hits the first bytes of every file.
func (r *replicaCheck) keyIsWrong() bool {
	if r.keys == nil {
		return false
	}
	on, dir := r.disk.cfg.FS, filepath.Join(r.path, "meta")
	names, err := on.List(dir)
	if err != nil {
		return false
	}
	unopened := 0
	for _, name := range names {
		path := filepath.Join(dir, name)
		if encrypted, err := sealfs.Sealed(on, path); err != nil || !encrypted {
			continue
		}
		f, err := sealfs.New(on, r.keys, nil).Open(path)
		if err == nil {
			_, err = f.Read(make([]byte, 1))
			_ = f.Close() // the file was only read
		}
		if err == nil {
			return false
		}
		if errors.Is(err, sealfs.ErrCorrupt) {
			unopened++
		}
	}
	return unopened > 1
}
