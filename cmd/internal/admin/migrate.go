package admin

import (
	"context"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/cmd/internal/doctor"
	"github.com/remora-storage/remora/cmd/internal/migration"
)

// Migration returns the migration of a claim, whose waits time out after limit.
func (c *Cluster) Migration(claim string, limit time.Duration) *migration.Migration {
	lastLine := func(ctx context.Context, pod, container string) (string, error) {
		text, err := c.pods.CoreV1().Pods(c.Namespace).
			GetLogs(pod, &corev1.PodLogOptions{Container: container, TailLines: new(int64(1))}).DoRaw(ctx)
		if err != nil {
			return "", err
		}
		return strings.TrimSpace(string(text)), nil
	}
	return &migration.Migration{Client: c.Objects, LastLine: lastLine, System: c.system, Out: c.Out,
		Namespace: c.Namespace, Claim: claim, Timeout: limit}
}

func (c *Cluster) examineMigrations(ctx context.Context) []doctor.Finding {
	findings, err := migration.Unfinished(ctx, c.Objects)
	if err != nil {
		return unreadable("migrations", err)
	}
	return findings
}
