// Package shell quotes the values in commands that Remora suggests.
package shell

import (
	"regexp"
	"strings"
)

var plain = regexp.MustCompile(`^[\w/][\w@%+=:,./-]*$`)

// Word returns a value as one word of a POSIX shell. Use it for any value that the API server has not
// validated as a name, such as an annotation or a field of a status. A leading hyphen gets a space
// before it, so that the command does not take the value for an option.
func Word(value string) string {
	if plain.MatchString(value) {
		return value
	} else if strings.HasPrefix(value, "-") {
		value = " " + value
	}
	return "'" + strings.ReplaceAll(value, "'", `'\''`) + "'"
}
