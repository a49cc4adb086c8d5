package bundle

import (
	"regexp"
	"strconv"
	"strings"

	"github.com/remora-storage/remora/api/v1alpha1"
)

const redacted = "[redacted]"

var (
	// foreignText matches the messages in which Remora repeats a command, a program's output or a file name
	// without quoting it. Group 1 is kept.
	foreignText = regexp.MustCompile(`(?s)(\bhook (?:before|after) |; affected: |` +
		`\b(?:e2fsck|xfs_repair): (?:exit status \d+|signal: [^:]+): |\binvalid path ).*`)
	quoted      = regexp.MustCompile(`(?s)"(?:[^"\\]|\\.)*"`)
	urlUser     = regexp.MustCompile(`(://)\S*@`)
	urlQuery    = regexp.MustCompile(`(://[^\s?"]*\?)[^\s"]*`)
	simpleValue = regexp.MustCompile(`^(?:[\w@][\w@.,:=+-]{0,200})?$`)
)

// knownNames is the set of the names of objects, containers and pod volumes, which a bundle shows anyway.
type knownNames map[string]bool

// text redacts a message. Remora and Kubernetes quote the values that come from users, such as paths,
// so only the quoted strings that are known names stay.
func (k knownNames) text(s string) string {
	s = foreignText.ReplaceAllString(s, "${1}"+redacted)
	if strings.Contains(quoted.ReplaceAllString(s, ""), `"`) { // a value was cut off, so its end is unknown
		s = s[:strings.IndexByte(s, '"')] + redacted
	}
	s = quoted.ReplaceAllStringFunc(s, func(q string) string {
		if name := strings.Trim(q, `"`); name == "" || k[name] {
			return q
		}
		return redacted
	})
	return urlQuery.ReplaceAllString(urlUser.ReplaceAllString(s, "${1}"+redacted+"@"), "${1}"+redacted)
}

var (
	textField = regexp.MustCompile(` [\w.]+="(?:[^"\\]|\\.)*"`)
	textLine  = regexp.MustCompile(`^\d{4}-\d\d-\d\dT\S+Z [A-Z]{4}`)
)

// logLine redacts a line of a log. The quotes around the value of a field are syntax, and not a sign of
// a user's input.
func (k knownNames) logLine(line string) string {
	fields := textField
	if strings.HasPrefix(line, `{"time":`) {
		fields = quoted
	} else if !textLine.MatchString(line) { // a fatal error or a panic
		return k.text(line)
	}
	var out strings.Builder
	end := 0
	for _, field := range fields.FindAllStringIndex(line, -1) {
		start := field[0] + strings.IndexByte(line[field[0]:], '"')
		value, err := strconv.Unquote(line[start:field[1]])
		if err != nil {
			value = redacted
		}
		out.WriteString(k.text(line[end:start]) + strconv.Quote(k.text(value)))
		end = field[1]
	}
	return out.String() + k.text(line[end:])
}

// document redacts a decoded JSON value, which is the field with the given name.
func (k knownNames) document(field string, value any) any {
	switch field {
	case "command", "recoveryKey", "retiredKey", "caBundle", "mount":
		return redacted
	}
	switch v := value.(type) {
	case string:
		return k.text(v)
	case []any:
		for i := range v {
			v[i] = k.document("", v[i])
		}
	case map[string]any:
		delete(v, "managedFields")
		for name := range v {
			if v[name] = k.document(name, v[name]); field == "annotations" && !isHarmless(name, v[name]) {
				v[name] = redacted
			}
		}
	}
	return value
}

// isHarmless reports whether an annotation is a simple setting of Remora or of Kubernetes' storage.
// Others can hold whole manifests, as kubectl's last-applied-configuration does.
func isHarmless(name string, value any) bool {
	prefix, _, _ := strings.Cut(name, "/")
	text, _ := value.(string)
	for _, domain := range []string{v1alpha1.Group, "pv.kubernetes.io", "volume.kubernetes.io", "storageclass.kubernetes.io"} {
		if prefix == domain || strings.HasSuffix(prefix, "."+domain) {
			return simpleValue.MatchString(text)
		}
	}
	return false
}
