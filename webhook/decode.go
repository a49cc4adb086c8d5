package webhook

import (
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// decode converts a file with the byte order mark of UTF-16, as PowerShell's > writes it, to UTF-8.
func decode(data []byte) ([]byte, error) {
	text, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), data)
	return text, err
}
