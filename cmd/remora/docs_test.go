package main

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// pages returns the contents of the repository's Markdown files, keyed by their path from its root.
func pages(t *testing.T) map[string]string {
	t.Helper()
	all := files(t, ".md")
	require.Contains(t, all, "README.md")
	return all
}

// files returns the contents of the repository's files with the given extensions, keyed by their
// path from its root.
func files(t *testing.T, endings ...string) map[string]string {
	t.Helper()
	const root = "../.."
	all := map[string]string{}
	require.NoError(t, filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && path != root && strings.HasPrefix(d.Name(), "."), d.IsDir() && d.Name() == "bin":
			return filepath.SkipDir
		case !slices.Contains(endings, filepath.Ext(path)):
			return nil
		}
		b, err := os.ReadFile(path)
		all[strings.TrimPrefix(path, root+"/")] = string(b)
		return err
	}))
	return all
}

var (
	heading = regexp.MustCompile(`(?m)^#+ (.*)$`)
	link    = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	noSlug  = regexp.MustCompile(`[^\p{L}\p{N}_\- ]`)
)

// anchors returns the link anchors of a Markdown page's headings.
func anchors(page string) map[string]bool {
	all := map[string]bool{}
	for _, m := range heading.FindAllStringSubmatch(page, -1) {
		text := regexp.MustCompile(`\[([^\]]*)\]\([^)]*\)`).ReplaceAllString(m[1], "$1")
		all[strings.ReplaceAll(noSlug.ReplaceAllString(strings.ToLower(strings.TrimSpace(text)), ""), " ", "-")] = true
	}
	return all
}

// TestLinks checks that every relative link in the documentation points to an existing file and
// heading.
func TestLinks(t *testing.T) {
	all := pages(t)
	for name, page := range all {
		for _, m := range link.FindAllStringSubmatch(page, -1) {
			path, anchor, _ := strings.Cut(m[1], "#")
			if strings.Contains(path, "://") {
				continue
			}
			to := name
			if path != "" {
				to = filepath.Join(filepath.Dir(name), path)
			}
			if _, err := os.Stat(filepath.Join("../..", to)); err != nil {
				t.Errorf("%s: %s: no such file", name, m[1])
			} else if anchor != "" && !anchors(all[to])[anchor] {
				t.Errorf("%s: %s: no such heading", name, m[1])
			}
		}
	}
}

// TestNamedPages checks that every page and section mentioned in code, manifests or scripts
// exists.
func TestNamedPages(t *testing.T) {
	all, seen := pages(t), 0
	for name, text := range files(t, ".go", ".yaml", ".sh") {
		for _, m := range namedPage.FindAllStringSubmatch(text, -1) {
			seen++
			if page, anchor := all[m[1]], m[2]; page == "" || anchor != "" && !anchors(page)[anchor] {
				t.Errorf("%s: %s: no such page or heading", name, m[0])
			}
		}
	}
	require.Greater(t, seen, 50)
}

var (
	codeBlock = regexp.MustCompile(`(?m)^    +(.*)$`)
	inline    = regexp.MustCompile("`([^`\n]+)`")
	parts     = regexp.MustCompile(`&&|\|\|?|;|#`)
	target    = regexp.MustCompile(`^[a-z][a-z0-9-]*$`)
)

// TestCommands checks that the commands, flags and make targets in the documentation exist.
func TestCommands(t *testing.T) {
	makefile, err := os.ReadFile("../../Makefile")
	require.NoError(t, err)
	seen := 0
	for name, page := range pages(t) {
		for _, m := range append(codeBlock.FindAllStringSubmatch(page, -1), inline.FindAllStringSubmatch(page, -1)...) {
			for _, part := range parts.Split(m[1], -1) {
				words := strings.Fields(part)
				if len(words) < 2 {
					continue
				}
				switch words[0] {
				case "remora", "bin/remora":
					seen++
					if wrong := unknown(words[1:]); wrong != "" {
						t.Errorf("%s: %s: there is no %s", name, part, wrong)
					}
				case "make":
					if target.MatchString(words[1]) {
						seen++
						if !regexp.MustCompile(`(?m)^([a-z0-9 -]+ )?` + words[1] + `( [a-z0-9 -]+)?:`).Match(makefile) {
							t.Errorf("%s: %s: no such target", name, part)
						}
					}
				}
			}
		}
	}
	require.Greater(t, seen, 50)
}

// unknown returns the first subcommand or flag of a command line that remora does not have, or ""
// if there is none.
func unknown(words []string) string {
	root := rootCommand()
	root.InitDefaultHelpFlag()
	root.InitDefaultVersionFlag()
	c, rest, err := root.Find(words)
	if err != nil || c == root && !strings.HasPrefix(words[0], "-") {
		return words[0]
	}
	if c.DisableFlagParsing { // remora-cluster parses these flags
		return ""
	}
	c.InitDefaultHelpFlag()
	for _, w := range rest {
		flag, _, _ := strings.Cut(w, "=")
		long, isLong := strings.CutPrefix(flag, "--")
		switch {
		case isLong && c.Flag(long) == nil && c.InheritedFlags().Lookup(long) == nil:
			return flag
		case !isLong && len(flag) == 2 && flag[0] == '-' && c.Flags().ShorthandLookup(flag[1:]) == nil && c.InheritedFlags().ShorthandLookup(flag[1:]) == nil:
			return flag
		}
	}
	return ""
}

// flagTables maps each documentation page with a table of flags to the command that the table
// describes.
var flagTables = map[string]string{"docs/develop/dev.md": "dev", "docs/backup/verify-and-repair.md": "dump"}

// TestFlags checks that each documented table lists exactly the flags of its command, with the
// correct defaults.
func TestFlags(t *testing.T) {
	table := regexp.MustCompile(`(?m)^\| flag \|.*\n\|[-|]+\n((?:\|.*\n)+)`)
	row := regexp.MustCompile("(?m)^\\| `(--?[a-z-]+)[^`]*` \\|(.*)\\|$")
	all := pages(t)
	for name, command := range flagTables {
		c, _, err := rootCommand().Find([]string{command})
		require.NoError(t, err)
		found := table.FindStringSubmatch(all[name])
		require.NotNil(t, found, "%s has no table of the flags of remora %s", name, command)
		documented := map[string]bool{}
		for _, m := range row.FindAllStringSubmatch(found[1], -1) {
			flag := c.Flags().Lookup(strings.TrimLeft(m[1], "-"))
			if flag == nil && len(m[1]) == 2 {
				flag = c.Flags().ShorthandLookup(m[1][1:])
			}
			if flag == nil {
				t.Errorf("%s: remora %s has no flag %s", name, command, m[1])
				continue
			}
			documented[flag.Name] = true
			if cells := strings.Split(m[2], "|"); len(cells) > 1 && strings.Contains(cells[1], "`") && flag.DefValue != "" {
				require.Equal(t, "`"+flag.DefValue+"`", strings.TrimSpace(cells[1]), "%s: default of %s", name, m[1])
			}
		}
		for _, m := range regexp.MustCompile(`(?m)^ +(?:-\w, )?--([a-z-]+)`).FindAllStringSubmatch(c.Flags().FlagUsages(), -1) {
			if m[1] != "help" && !documented[m[1]] {
				t.Errorf("%s: --%s of remora %s is missing from the table", name, m[1], command)
			}
		}
	}
}

// namedPage matches a page, with an optional anchor, as code and manifests name it.
var namedPage = regexp.MustCompile(`\b(docs/[a-z0-9/-]+\.md)\b(?:#([a-z0-9-]+))?`)
