// Package golden checks the JSON messages of a protocol against the files in the directory of a test:
//
//	testdata/messages.txt  the messages as this version writes them; go test -update rewrites it
//	testdata/released.txt  the messages as the oldest release that can still be met wrote them
//	FORMAT.md              the specification, whose examples are indented lines of messages.txt
//
// Each line has the name of a message, a space and the message.
package golden

import (
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const currentFile, releasedFile = "testdata/messages.txt", "testdata/released.txt"

var update = flag.Bool("update", false, "rewrite "+currentFile)

// Messages holds encoded messages by name.
type Messages map[string]string

// Samples holds a value of each message's Go type, by name.
type Samples map[string]any

// Current returns the golden messages of this version.
func Current(t testing.TB) Messages { return read(t, currentFile) }

// Released returns the messages of testdata/released.txt.
func Released(t testing.TB) Messages { return read(t, releasedFile) }

func read(t testing.TB, path string) Messages {
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	all := Messages{}
	for line := range strings.Lines(string(text)) {
		name, message, _ := strings.Cut(strings.TrimSpace(line), " ")
		all[name] = message
	}
	require.NotEmpty(t, all, path)
	return all
}

// Encode returns the samples as JSON.
func (s Samples) Encode(t testing.TB) Messages {
	all := Messages{}
	for name, sample := range s {
		text, err := json.Marshal(sample)
		require.NoError(t, err)
		all[name] = string(text)
	}
	return all
}

// CheckDecoding fails unless each message decodes into the type of its sample without loss.
func (s Samples) CheckDecoding(t testing.TB, all Messages) {
	for name, message := range all {
		require.Contains(t, s, name)
		value := reflect.New(reflect.TypeOf(s[name])).Interface()
		require.NoError(t, json.Unmarshal([]byte(message), value), name)
		again, err := json.Marshal(value)
		require.NoError(t, err)
		assert.JSONEq(t, message, string(again), name)
	}
}

// Decode returns the named message as a T.
func Decode[T any](t testing.TB, all Messages, name string) (value T) {
	require.NoError(t, json.Unmarshal([]byte(all[name]), &value), name)
	return value
}

var example = regexp.MustCompile(`(?m)^    (\S+) +(\{.*)$`)

// Check fails unless got equals the golden messages, and these include the examples of FORMAT.md.
func Check(t testing.TB, got Messages) {
	if *update {
		var text []byte
		for _, name := range slices.Sorted(maps.Keys(got)) {
			text = fmt.Appendln(text, name, got[name])
		}
		require.NoError(t, os.MkdirAll("testdata", 0o755))
		require.NoError(t, os.WriteFile(currentFile, text, 0o644))
	}
	want := Current(t)
	require.Equal(t, want, got, "the encoding has changed; if old processes still understand it, run go test -update")
	specification, err := os.ReadFile("FORMAT.md")
	require.NoError(t, err)
	examples := example.FindAllStringSubmatch(string(specification), -1)
	require.NotEmpty(t, examples, "FORMAT.md has no examples")
	for _, e := range examples {
		assert.Equal(t, want[e[1]], e[2], "example %s in FORMAT.md", e[1])
	}
}

// Seed adds the current and the released messages to the corpus of a fuzz target.
func Seed(f *testing.F) {
	for _, all := range []Messages{Current(f), Released(f)} {
		for _, name := range slices.Sorted(maps.Keys(all)) {
			f.Add([]byte(all[name]))
		}
	}
}
