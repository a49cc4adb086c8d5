package ledger

import (
	"encoding/json"
	"os"

	"github.com/remora-storage/remora/internal/atomicfile"
)

// WriteFile atomically and durably replaces a file with the JSON encoding of content. A power
// failure during the call leaves either the old or the new file.
func WriteFile(path string, content any) error {
	text, err := json.Marshal(content)
	if err != nil {
		return err
	}
	return atomicfile.Write(path, append(text, '\n'), 0o600)
}

// ReadFile decodes a file that WriteFile wrote.
func ReadFile(path string, into any) error {
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	return json.Unmarshal(text, into)
}
