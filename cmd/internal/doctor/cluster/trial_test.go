package cluster

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cmd/internal/doctor"
)

func failure(code int, reason, message string) string {
	return fmt.Sprintf(`{"kind":"Status","apiVersion":"v1","status":"Failure","message":%q,"reason":%q,"code":%d}`,
		message, reason, code)
}

func TestOnlyATimeoutOfOurWebhookSuggestsAFirewall(t *testing.T) {
	const ours = `failed calling webhook "pods.remora.dev": `
	for _, c := range []struct {
		answer string
		level  doctor.Level
		fix    string
	}{
		{failure(500, "InternalError", ours+"context deadline exceeded"), doctor.Stops, "port 10250"},
		{failure(500, "InternalError", ours+"no endpoints available for service"), doctor.Stops, "describe pods"},
		{failure(500, "InternalError", ours+`service "remora-webhook" not found`), doctor.Stops, "Service is missing"},
		{failure(500, "InternalError", `failed calling webhook "mesh.example.com": timeout`), doctor.Warns, "does not come from Remora"},
		{failure(403, "Forbidden", "failed quota: compute: must specify cpu"), doctor.Warns, "does not come from Remora"},
		{failure(403, "Forbidden", `User "x" cannot create resource "pods"`), doctor.Warns, "kubeconfig"},
		{failure(400, "BadRequest", `admission webhook "pods.remora.dev" denied the request`), doctor.Warns, "fix in the message"},
	} {
		answers := installed()
		answers["/apis/apps/v1/namespaces/remora-system/deployments/remora-webhook"] = `{"status":{"readyReplicas":2},` +
			`"spec":{"template":{"spec":{"containers":[{"ports":[{"name":"webhook","containerPort":10250}]}]}}}}`
		answers["POST /api/v1/namespaces/shop/pods"] = c.answer
		bad := check(t, answers)
		require.Len(t, bad, 1, c.answer)
		require.Equal(t, c.level, bad[0].Level, c.answer)
		require.Contains(t, bad[0].Fix, c.fix, c.answer)
	}
}

func TestSkipsNamespacesThatRejectPods(t *testing.T) {
	const label, deleted = `"labels":{"remora.dev/injection":"enabled"}`, `"deletionTimestamp":"2020-01-01T00:00:00Z"`
	answers := installed()
	answers["/api/v1/namespaces"] = `{"items":[{"metadata":{"name":"old",` + label + `,` + deleted + `}},` +
		`{"metadata":{"name":"quota",` + label + `}},{"metadata":{"name":"shop",` + label + `}}]}`
	answers["/api/v1/pods"] = `{"items":[{"metadata":{"name":"p","namespace":"old","annotations":{"remora.dev/volumes":"data"}}}]}`
	answers["POST /api/v1/namespaces/old/pods"] = failure(403, "Forbidden", "it is being terminated")
	answers["POST /api/v1/namespaces/quota/pods"] = failure(403, "Forbidden", "exceeded quota")
	require.Empty(t, check(t, answers))
}
