package main

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestMetricsPage checks that docs/reference/metrics.md lists the registered metrics with their
// current help texts.
func TestMetricsPage(t *testing.T) {
	page, err := os.ReadFile("../../docs/reference/metrics.md")
	require.NoError(t, err)
	all, err := registered()
	require.NoError(t, err)
	require.Equal(t, metric{"histogram", "volume, op", "Time from reading a FUSE request to sending its response."}, all["remora_fuse_request_duration_seconds"])
	text, err := renderTables(string(page), all)
	require.NoError(t, err)
	require.Equal(t, text, string(page), "docs/reference/metrics.md is out of date; run go generate ./hack/docgen")
}

func TestRenderTables(t *testing.T) {
	all := map[string]metric{
		"remora_a_total":           {"counter", "volume", "As."},
		"remora_b_seconds":         {"histogram", "", "One|two."},
		"remora_unserved_mounts":   {"gauge", "", "Mounts."},
		"remora_unserved_mounts_b": {"gauge", "", "Others."},
	}
	const page = "rate(remora_b_seconds_count[5m]), remora_unserved_mounts\n<!-- metrics: remora_b remora_a -->\nold\n<!-- end -->\n" +
		"<!-- metrics: remora_un -->\n<!-- end -->\n"
	text, err := renderTables(page, all)
	require.NoError(t, err)
	const head = "| metric | type | labels | meaning |\n|---|---|---|---|\n"
	require.Equal(t, "rate(remora_b_seconds_count[5m]), remora_unserved_mounts\n<!-- metrics: remora_b remora_a -->\n"+head+
		"| `remora_b_seconds` | histogram |  | One\\|two. [Alert](#alerts). |\n| `remora_a_total` | counter | volume | As. |\n<!-- end -->\n"+
		"<!-- metrics: remora_un -->\n"+head+
		"| `remora_unserved_mounts` | gauge |  | Mounts. [Alert](#alerts). |\n| `remora_unserved_mounts_b` | gauge |  | Others. |\n<!-- end -->\n", text)

	all["remora_new"] = metric{"gauge", "", "New."}
	_, err = renderTables(page+"remora_gone > 0\n", all)
	require.ErrorContains(t, err, "remora_new is not in any table; add a prefix of its name")
	require.ErrorContains(t, err, "remora_gone: no binary exports this metric")
}
