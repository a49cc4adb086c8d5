package webhook

import (
	"bytes"
	"errors"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/encoding/unicode/utf32"
)

// decode converts a file from any encoding that YAML allows to UTF-8. UTF-16 and UTF-32 are
// detected from the first bytes: either a byte order mark, as PowerShell's > writes, or zero bytes
// around the first character (YAML 1.2.2, section 5.2). If the file contains no LF, each CR is
// treated as a line ending.
func decode(data []byte) ([]byte, error) {
	text := data
	if coding := encodingOf(data); coding != nil {
		var err error
		if text, err = coding.NewDecoder().Bytes(data); err != nil {
			return nil, err
		}
		if bytes.ContainsRune(text, utf8.RuneError) {
			return nil, errors.New("starts as UTF-16 or UTF-32 but contains an invalid character")
		}
	}
	if bytes.IndexByte(text, '\n') < 0 {
		text = bytes.ReplaceAll(text, []byte("\r"), []byte("\n"))
	}
	return text, nil
}

// encodingOf detects UTF-16 and UTF-32. It returns nil for UTF-8 and for unrecognized data.
func encodingOf(data []byte) encoding.Encoding {
	first := make([]byte, 4)
	copy(first, data)
	if len(data) < 2 {
		return nil
	}
	switch zero := [4]bool{first[0] == 0, first[1] == 0, first[2] == 0, first[3] == 0}; {
	case string(first) == "\xff\xfe\x00\x00", zero == [4]bool{false, true, true, true} && len(data) >= 4:
		return utf32.UTF32(utf32.LittleEndian, utf32.UseBOM)
	case string(first) == "\x00\x00\xfe\xff", zero == [4]bool{true, true, true, false}:
		return utf32.UTF32(utf32.BigEndian, utf32.UseBOM)
	case string(first[:2]) == "\xff\xfe", !zero[0] && zero[1]:
		return unicode.UTF16(unicode.LittleEndian, unicode.UseBOM)
	case string(first[:2]) == "\xfe\xff", zero[0] && !zero[1]:
		return unicode.UTF16(unicode.BigEndian, unicode.UseBOM)
	}
	return nil
}
