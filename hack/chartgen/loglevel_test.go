package main

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestLogLevel(t *testing.T) {
	given := node{"logLevel": "debug"}
	require.Empty(t, schemaErrors(t, given))
	all := render(t, allTemplates(t), given)
	for name, kind := range map[string]string{"webhook": "Deployment", "controller": "Deployment", "node": "DaemonSet", "keeper": "DaemonSet"} {
		require.Contains(t, fmt.Sprint(all[kind+" remora-system/remora-"+name]), "map[name:REMORA_LOG_LEVEL value:debug]")
	}
	require.Contains(t, schemaErrors(t, node{"logLevel": "verbose"}), "logLevel")
}
