package e2e

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/longtest"
)

// TestScheduleOfAClass checks that dev mode snapshots each pod separately, and applies the retention to each.
func TestScheduleOfAClass(t *testing.T) {
	longtest.Skip(t)
	i := start(t, filepath.Join(tempDir(t), "dev"), statefulSet(2, "1Gi")+`---
apiVersion: remora.dev/v1alpha1
kind: VolumeClass
metadata: {name: default}
spec:
  replicas: 1
  sealing: "off"
  snapshots: {schedule: "@every 2s", retention: {last: 1}}
`, groupBucket(t))
	for _, volume := range []string{"data-db-0", "data-db-1"} {
		seen, row := map[string]bool{}, regexp.MustCompile(`(?m)^class\.default-\S+-`+volume+` .*Crash +`+volume+`@\d+$`)
		require.Eventually(t, func() bool {
			rows := row.FindAllString(i.remoraOutput("snapshot", "group", "list"), -1)
			for _, text := range rows {
				seen[strings.Fields(text)[0]] = true
			}
			return len(seen) > 1 && len(rows) == 1
		}, time.Minute, 300*time.Millisecond, volume)
	}
}
