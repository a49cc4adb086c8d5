package finding

import (
	"fmt"
	"strings"
)

const (
	// maxAlike is how many findings with one cause are shown separately.
	maxAlike = 5
	examples = 3
)

// Group replaces many findings that have the same cause, or the same text, by one. It keeps the order.
func Group(all []Finding) (grouped []Finding) {
	alike, subjects := map[groupKey][]Finding{}, map[string]bool{}
	for _, f := range all {
		alike[f.key()], subjects[f.About] = append(alike[f.key()], f), true
	}
	for _, f := range all {
		key := f.key()
		switch members := alike[key]; {
		case members == nil:
		case len(members) <= maxAlike:
			grouped = append(grouped, f)
		case key.kind == "volume" && f.Level == Warns && subjects[f.Cause]: // the finding about the cause counts them
		default:
			grouped, alike[key] = append(grouped, summarize(key.kind, members)), nil
		}
	}
	return grouped
}

type groupKey struct {
	level       Level
	kind, cause string
}

func (f Finding) key() groupKey {
	kind, _, _ := strings.Cut(f.About, " ")
	if f.Cause != "" {
		return groupKey{f.Level, kind, f.Cause}
	}
	return groupKey{f.Level, kind, f.Text}
}

func summarize(kind string, members []Finding) Finding {
	var names []string
	seen := map[string]bool{}
	for _, f := range members {
		if !seen[f.About] {
			seen[f.About], names = true, append(names, strings.TrimPrefix(f.About, kind+" "))
		}
	}
	first := members[0]
	if len(names) > 1 {
		first.About = fmt.Sprintf("%s %s and %d more", kind, names[0], len(names)-1)
		first.Text += fmt.Sprintf("; likewise %s; to list all: kubectl remora doctor -o json", strings.Join(names[1:min(len(names), examples)], ", "))
	}
	return first
}
