package decisions

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// TestFileNamesMatchTitles checks that "# 0042: Only the owner's replica freezes" is in the file
// 0042-one-replica-freezes-for-a-snapshot.md, and that no number is used twice.
func TestFileNamesMatchTitles(t *testing.T) {
	files, err := filepath.Glob("*.md")
	require.NoError(t, err)
	require.NotEmpty(t, files)
	word := regexp.MustCompile(`[a-z0-9]+`)
	numbers := map[string]bool{}
	for _, file := range files {
		text, err := os.ReadFile(file)
		require.NoError(t, err)
		title, _, _ := strings.Cut(string(text), "\n")
		require.Regexp(t, `^# \d{4}: \S`, title, file)
		words := word.FindAllString(strings.ToLower(strings.ReplaceAll(title, "'", "")), -1)
		assert.Equal(t, strings.Join(words, "-")+".md", file)
		assert.False(t, numbers[words[0]], "%s reuses a number", file)
		numbers[words[0]] = true
	}
}
