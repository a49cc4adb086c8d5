// Package procedure extracts the commands from the code blocks of the pages that describe
// procedures, so that tests run exactly what users read.
package procedure

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// Command is one command of a code block.
type Command struct {
	Page    string // such as docs/operate/upgrade.md
	Section string // the heading above the block
	Script  string // the command as written, with its continuation lines and its comment
	Output  string // what the page shows below a command that begins with "$ "
}

// Commands are the commands of some pages, in order.
type Commands []Command

// Read returns the commands of the two tutorials, and of the pages about upgrades, operations, standbys
// and the recovery of a bucket. root is the repository.
func Read(root string) (all Commands, _ error) {
	for _, page := range []string{"docs/start/quickstart.md", "docs/start/first-trace.md", "docs/operate/upgrade.md",
		"docs/operate/operations.md", "docs/backup/standby.md", "docs/backup/bucket-recovery.md"} {
		text, err := os.ReadFile(filepath.Join(root, page))
		if err != nil {
			return nil, err
		}
		all = append(all, Parse(page, string(text))...)
	}
	return all, nil
}

// BucketPolicy returns the policy that the manual prescribes for a cluster's credentials.
func BucketPolicy(root string) (string, error) { return jsonBlock(root, "bucket.md") }

// MinIOPolicy returns BucketPolicy with the statement that the manual adds for MinIO.
func MinIOPolicy(root string) (string, error) {
	policy, err := BucketPolicy(root)
	if err != nil {
		return "", err
	}
	statement, err := jsonBlock(root, "bucket-recovery.md")
	return strings.TrimSuffix(policy, "]}\n") + "," + statement + "]}", err
}

// jsonBlock returns the first JSON example of a page about backups.
func jsonBlock(root, page string) (string, error) {
	text, err := os.ReadFile(filepath.Join(root, "docs", "backup", page))
	_, rest, _ := strings.Cut(string(text), "```json\n")
	block, _, _ := strings.Cut(rest, "```")
	return block, err
}

var (
	heading     = regexp.MustCompile(`^#+ (.*)`)
	comment     = regexp.MustCompile(` +# .*`)
	notCommands = regexp.MustCompile("(?ms)^```(yaml|json|mermaid)$.*?^```$")
)

// Parse returns the commands in the indented and fenced code blocks of a Markdown page. It skips
// manifests and diagrams.
func Parse(page, text string) (all Commands) {
	text = notCommands.ReplaceAllString(text, "")
	var section string
	var block []string
	fenced, afterBlank := false, true
	for line := range strings.SplitSeq(text+"\n", "\n") {
		fence := strings.HasPrefix(strings.TrimSpace(line), "```")
		indented := strings.HasPrefix(line, "    ") && (afterBlank || len(block) > 0)
		afterBlank = strings.TrimSpace(line) == ""
		if !fence && !afterBlank && (fenced || indented) {
			block = append(block, line)
			continue
		}
		all = append(all, split(Command{Page: page, Section: section}, block)...)
		block, fenced = nil, fenced != fence
		if m := heading.FindStringSubmatch(line); m != nil {
			section = m[1]
		}
	}
	return all
}

// split returns the commands of a block. A line that is indented further continues a command.
func split(place Command, block []string) (all Commands) {
	if len(block) == 0 {
		return nil
	}
	margin := strings.TrimSuffix(block[0], strings.TrimLeft(block[0], " "))
	transcript := strings.HasPrefix(block[0], margin+"$ ")
	for _, line := range block {
		line = strings.TrimPrefix(line, margin)
		script, prompted := strings.CutPrefix(line, "$ ")
		switch {
		case transcript && !prompted:
			all[len(all)-1].Output += line + "\n"
		case strings.HasPrefix(line, " "):
			all[len(all)-1].Script += "\n" + line
		default:
			place.Script = script
			all = append(all, place)
		}
	}
	return all
}

// Find returns the command of a section that equals text, apart from its comment, or else the only one
// that contains text.
func (all Commands) Find(section, text string) (Command, error) {
	var found Commands
	for _, c := range all {
		script := comment.ReplaceAllString(c.Script, "")
		if c.Section == section && script == text {
			return c, nil
		} else if c.Section == section && strings.Contains(script, text) {
			found = append(found, c)
		}
	}
	if len(found) != 1 {
		return Command{}, fmt.Errorf("section %q has %d commands with %q, want 1", section, len(found), text)
	}
	return found[0], nil
}
