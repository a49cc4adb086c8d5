package dev

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/internal/atomicfile"
	"github.com/remora-storage/remora/internal/recoverykey"
)

// ReadKey reads a volume's key file and derives the volume's keys for the tenant.
func ReadKey(file, tenant string) (*seal.Keys, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	if recoverykey.IsPrivate(string(text)) {
		return nil, fmt.Errorf("%s is a recovery key, not a volume key; run `remora key recover %[1]s` "+
			"to get the volume key", file)
	}
	key, err := seal.ParseKeyFile(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	return seal.New(key, tenant)
}

// ensureKey generates the key of a restored volume and writes it to file. An existing file is
// reused: an unfinished restore wrote it, and no other volume uses it.
func ensureKey(file, tenant string) (*seal.Keys, error) {
	if keys, err := ReadKey(file, tenant); !errors.Is(err, fs.ErrNotExist) {
		return keys, err
	}
	key := make([]byte, seal.KeySize)
	_, _ = rand.Read(key) // crypto/rand.Read never fails
	if err := WriteSecret(file, []byte(hex.EncodeToString(key)+"\n")); err != nil {
		return nil, err
	}
	return seal.New(key, tenant)
}

// WriteSecret atomically and durably writes a file that only the current user can read.
func WriteSecret(path string, text []byte) error { return atomicfile.Write(path, text, 0o600) }
