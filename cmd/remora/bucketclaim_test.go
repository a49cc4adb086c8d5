package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/recoverykey"
	"github.com/remora-storage/remora/tiering/inventory"
)

// TestKeyFileNamesItsVolume takes the name of a volume from its recovered key file, as the loops of
// docs/backup/bucket-recovery.md do. The key file of a claim has the claim's name, not the Volume's.
func TestKeyFileNamesItsVolume(t *testing.T) {
	for listed, volume := range map[string]string{"data-db-0": "data-db-0", "uploads": "pvc-1234"} {
		t.Run(listed, func(t *testing.T) {
			b := &backups{bucketFixture: newBucketFixture(t)}
			b.cfg.Name = "tenant/" + volume
			b.addFile(20 << 10)
			b.store("first", false)
			public, private, err := recoverykey.Generate()
			require.NoError(t, err)
			recoveryKey := filepath.Join(t.TempDir(), "recovery.key")
			require.NoError(t, os.WriteFile(recoveryKey, private, 0o600))
			entry := inventory.Volume{Name: listed, ID: b.cfg.Volume, KeyID: b.cfg.Keys.ID()}
			require.NoError(t, b.inventory().Register(t.Context(), entry, public.String()))

			b.flags = b.flags[:4] // without --key
			key := strings.TrimSpace(b.succeeds("key", "recover", recoveryKey))
			b.flags = append(b.flags, "--key", key)
			name, _, _ := strings.Cut(filepath.Base(key), "@")
			require.Equal(t, listed, name)
			name = "tenant." + name
			require.Contains(t, b.succeeds("bucket", "verify", name), "@1: ok")
			b.fails("correct the volume name", "bucket", "verify", "tenant.other")
			b.fails("correct the volume name", "bucket", "verify", "other."+listed)

			const catalog, index, wrappedKey = "v/uid/catalogue", "inventory/tenant", "v/uid/key/"
			for _, lost := range [][]string{{catalog}, {catalog, index}, {catalog, wrappedKey}} {
				for _, object := range b.end.Keys() {
					if strings.HasPrefix(object, lost[0]) || strings.HasPrefix(object, lost[len(lost)-1]) {
						require.NoError(t, b.end.Delete(t.Context(), object))
					}
				}
				b.fails("correct the name", "bucket", "repair", "tenant.other")
				b.succeeds("bucket", "repair", name, "--recovery-key", public.String())
				require.Equal(t, b.cfg.Name, b.catalogue().Volume, lost)
				b.succeeds("bucket", "verify", name)
				b.succeeds("bucket", "verify", "tenant."+volume)
			}
		})
	}
}
