package seal

import "crypto/cipher"

// FileSaltSize is the size of an encrypted file's salt, in bytes.
const FileSaltSize = 32

// File returns the cipher for the frames of one file. Its key is derived from the volume's key and
// the random salt chosen when the file was created. Frame numbers can serve as nonces because each
// file is written once, sequentially.
func (k *Keys) File(salt []byte) (cipher.AEAD, error) {
	return derive(k.key, salt, "remora/v1/file")
}
