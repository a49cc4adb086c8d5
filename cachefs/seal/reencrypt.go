package seal

import "github.com/remora-storage/remora/cachefs/record"

// Reencrypt verifies and decrypts consecutive blocks with the keys from, and encrypts them in place
// with k. The seals keep their names, and get new tags and checksums.
func (k *Keys) Reencrypt(from *Keys, seals []record.Seal, data []byte) error {
	encrypted := make([]byte, record.BlockSize+Spare)
	for i := range seals {
		block := data[i*record.BlockSize:][:record.BlockSize]
		if err := from.OpenBlock(&seals[i], block); err != nil {
			return err
		}
		if err := k.Block(&seals[i], encrypted, block); err != nil {
			return err
		}
		copy(block, encrypted)
	}
	return nil
}
