package main

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRenderDefaults(t *testing.T) {
	from := sources{
		listing: `flag remora keeper --address = string, default POD_IP and port 9442
flag remora keeper --debug = switch
flag remora keeper --listen = string, default ":9445"
flag remora keeper sub --wait = duration, default 5s
`,
		values: []byte("port: 9443\npublic: false\nargs: []\nkeys: {name: transit/remora, address: ''}\nrate: null\nenv: {}\n"),
	}
	text, err := from.render("A\n<!-- flags: remora keeper -->\nold\n<!-- end -->\nB\n<!-- values -->\n<!-- end -->\n")
	require.NoError(t, err)
	require.Equal(t, "A\n<!-- flags: remora keeper -->\n| flag | default |\n|---|---|\n"+
		"| `--address` | POD_IP and port 9442 |\n| `--listen` | `:9445` |\n<!-- end -->\n"+
		"B\n<!-- values -->\n| value | default |\n|---|---|\n"+
		"| `keys.name` | `transit/remora` |\n| `port` | `9443` |\n| `public` | `false` |\n"+
		"| `args`, `env`, `keys.address`, `rate` | not set |\n<!-- end -->\n", text)

	_, err = from.render("<!-- flags: remora renamed -->\n<!-- end -->\n")
	require.ErrorContains(t, err, `"remora renamed" has no flag`)
	_, err = from.render("<!-- misspelled -->\n<!-- end -->\n")
	require.ErrorContains(t, err, "no marker")
}

func TestReasonTables(t *testing.T) {
	const descriptions = "- {title: Pods, reasons: {'Busy, Waits': Wait., Aborted: Restart.}}\n"
	reported := listing("reason Aborted = reported\nreason Busy = reported\nreason Waits = reported\nroute / = served\n").reasons()
	text, err := reasonTables([]byte(descriptions), reported)
	require.NoError(t, err)
	require.Equal(t, "## Pods\n\n| reason | meaning and action |\n|---|---|\n| `Aborted` | Restart. |\n| `Busy`, `Waits` | Wait. |", text)

	_, err = reasonTables([]byte(descriptions+"- {title: Claims, reasons: {Busy: Again.}}"), []string{"Busy", "New", "Waits"})
	require.ErrorContains(t, err, "reason New has no description")
	require.ErrorContains(t, err, "describes Aborted, which no code reports")
	require.ErrorContains(t, err, "describes Busy twice")
}
