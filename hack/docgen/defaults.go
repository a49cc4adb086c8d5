package main

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// flagTable renders the flags of a command, such as "remora keeper", that have a default.
func flagTable(l listing, command string) (string, error) {
	var rows []string
	for _, e := range l.entries("flag " + command + " --") {
		_, value, hasDefault := strings.Cut(e.meaning, ", default ")
		if !hasDefault {
			continue
		}
		if !strings.Contains(value, " ") { // otherwise, the help describes the default in words
			value = "`" + strings.Trim(value, `"`) + "`"
		}
		rows = append(rows, fmt.Sprintf("| `--%s` | %s |", e.name, value))
	}
	if len(rows) == 0 {
		return "", fmt.Errorf("command %q has no flag with a default", command)
	}
	return "| flag | default |\n|---|---|\n" + strings.Join(rows, "\n"), nil
}

// valueTable renders a chart's values.yaml: a row for each default, and a list of the other values.
func valueTable(valuesYAML []byte) (string, error) {
	var values map[string]any
	if err := yaml.Unmarshal(valuesYAML, &values); err != nil {
		return "", fmt.Errorf("parse values.yaml: %w", err)
	}
	var rows, unset []string
	for name, value := range flatten("", values) {
		encoded, err := json.Marshal(value)
		if err != nil {
			return "", fmt.Errorf("value %s: %w", name, err)
		}
		if text := strings.Trim(string(encoded), `"`); slices.Contains([]string{"", "null", "[]", "{}"}, text) {
			unset = append(unset, "`"+name+"`")
		} else {
			rows = append(rows, fmt.Sprintf("| `%s` | `%s` |", name, text))
		}
	}
	slices.Sort(rows)
	slices.Sort(unset)
	return "| value | default |\n|---|---|\n" + strings.Join(rows, "\n") + "\n| " + strings.Join(unset, ", ") + " | not set |", nil
}

// flatten returns the leaves of nested values by their dotted names, as `helm --set` takes them.
func flatten(prefix string, values map[string]any) map[string]any {
	leaves := map[string]any{}
	for key, value := range values {
		if nested, _ := value.(map[string]any); len(nested) > 0 {
			maps.Copy(leaves, flatten(prefix+key+".", nested))
		} else {
			leaves[prefix+key] = value
		}
	}
	return leaves
}
