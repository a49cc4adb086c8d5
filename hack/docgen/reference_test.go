package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestFieldTables(t *testing.T) {
	const crds = `spec: {names: {kind: Other}}
---
spec: {names: {kind: Volume}, versions: [{schema: {openAPIV3Schema: {properties: {
  spec: {required: [size], properties: {size: {type: integer, description: "In\nbytes."}, mode: {type: string, enum: [a, b]}}},
  status: {properties: {members: {type: array, items: {type: object, properties: {since: {type: string, format: date-time}}}}}}}}}}]}`
	text, err := fieldTables([]byte(crds), "Volume")
	require.NoError(t, err)
	for _, row := range []string{"| `spec.size` | integer | In bytes. Required. |", "| `spec.mode` | string | One of `a`, `b`. |",
		"| `status.members` | list of object |", "| `status.members[].since` | time |"} {
		require.Contains(t, text, row)
	}
	_, err = fieldTables([]byte(crds), "Renamed")
	require.ErrorContains(t, err, `"Renamed"`)
}

func TestKeyTables(t *testing.T) {
	const descriptions = "- {title: Pods, keys: {port: {kind: annotation, text: A port.}}}\n- keys: {read: {}}\n"
	text, err := keyTables([]byte(descriptions), []string{"port", "read"})
	require.NoError(t, err)
	require.Equal(t, "## Pods\n\n| key | kind | meaning |\n|---|---|---|\n| `remora.dev/port` | annotation | A port. |", text)
	_, err = keyTables([]byte(descriptions), []string{"new", "read"})
	require.ErrorContains(t, err, "remora.dev/new has no description")
	require.ErrorContains(t, err, "describes port, which no code uses")
}

func TestCommandTable(t *testing.T) {
	help := map[string]string{
		"":          "Commands for users:\n  bucket  Maintain\n  help    Help\n\nCommands that manifests run:\n  keeper  Run\n",
		"bucket":    "Usage:\n  remora bucket [command]\n\nAvailable Commands:\n  gc   Collect garbage\n",
		"bucket gc": "Usage:\n  remora bucket gc VOLUME [flags]\n\nFlags:\n      --bucket URL\n      --dir string\n  -h, --help\n",
	}
	all, err := walkHelp(command{program: "remora"}, func(path []string) ([]byte, error) { return []byte(help[strings.Join(path, " ")]), nil })
	require.NoError(t, err)
	text, err := commandTable(all, "remora")
	require.NoError(t, err)
	require.Equal(t, "| `remora bucket gc VOLUME` | a bucket | Collect garbage | `--bucket`, `--dir` |", strings.SplitN(text, "\n", 3)[2])
}
