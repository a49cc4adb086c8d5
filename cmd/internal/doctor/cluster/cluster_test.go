package cluster

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/remora-storage/remora/cmd/internal/doctor"
)

// installed returns the API server's responses, keyed by path, for a healthy installation.
func installed() map[string]string {
	return map[string]string{
		"/version": `{"major":"1","minor":"33+","gitVersion":"v1.33.1-gke.1"}`,
		"/apis/apiextensions.k8s.io/v1/customresourcedefinitions/volumes.remora.dev":       `{}`,
		"/apis/apiextensions.k8s.io/v1/customresourcedefinitions/volumeclasses.remora.dev": `{}`,
		"/apis/admissionregistration.k8s.io/v1/mutatingwebhookconfigurations/remora":       `{"webhooks":[{"name":"pods.remora.dev","clientConfig":{"caBundle":"eA=="}}]}`,
		"/apis/apps/v1/namespaces/remora-system/deployments/remora-webhook":                `{"status":{"replicas":2,"readyReplicas":2}}`,
		"/api/v1/nodes":                     `{"items":[{"metadata":{"name":"a"}},{"metadata":{"name":"w","labels":{"kubernetes.io/os":"windows"}}}]}`,
		"/apis/storage.k8s.io/v1/csinodes":  `{"items":[{"metadata":{"name":"a"},"spec":{"drivers":[{"name":"remora.dev"}]}}]}`,
		"/api/v1/namespaces":                `{"items":[{"metadata":{"name":"shop","labels":{"remora.dev/injection":"enabled"}}},{"metadata":{"name":"wiki"}}]}`,
		"/api/v1/pods":                      `{"items":[]}`,
		"POST /api/v1/namespaces/shop/pods": `{"spec":{"initContainers":[{"name":"remora"}]}}`,
	}
}

// check runs Check against a fake API server with the given responses, and returns the findings
// that are not Fine.
func check(t *testing.T, answers map[string]string) []doctor.Finding {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		key := r.URL.Path
		if r.Method == http.MethodPost {
			key = "POST " + key
			if r.URL.Query().Get("dryRun") != "All" {
				t.Error("the test pod must be created as a dry run")
			}
		}
		w.Header().Set("Content-Type", "application/json")
		answer, found := answers[key]
		if !found {
			answer = `{"kind":"Status","apiVersion":"v1","status":"Failure","reason":"NotFound","code":404}`
		}
		if strings.Contains(answer, `"code":`) {
			var code int
			_, err := fmt.Sscanf(answer[strings.Index(answer, `"code":`):], `"code":%d`, &code)
			if err != nil {
				t.Error(err)
			}
			w.WriteHeader(code)
		}
		_, _ = w.Write([]byte(answer))
	}))
	defer server.Close()
	config := filepath.Join(t.TempDir(), "config")
	require.NoError(t, os.WriteFile(config, []byte(`{apiVersion: v1, kind: Config, current-context: c, contexts: [{name: c, context: {cluster: c, user: u}}],
users: [{name: u, user: {}}], clusters: [{name: c, cluster: {server: "`+server.URL+`"}}]}`), 0o600))
	cfg, err := clientcmd.BuildConfigFromFlags("", config)
	require.NoError(t, err)
	all, err := Check(t.Context(), cfg)
	require.NoError(t, err)
	require.NotEmpty(t, all)
	var bad []doctor.Finding
	for _, f := range all {
		if f.Level != doctor.Fine {
			bad = append(bad, f)
		}
	}
	return bad
}

func TestCheck(t *testing.T) {
	require.Empty(t, check(t, installed()))
	const asks = `{"items":[{"metadata":{"name":"labelled","namespace":"%[1]s",` +
		`"labels":{"remora.dev/inject":"false"},"annotations":{"remora.dev/volumes":"data"}}},` +
		`{"metadata":{"name":"db-0","namespace":"%[1]s","annotations":{"remora.dev/volumes":"data"}}},` +
		`{"metadata":{"name":"job","namespace":"%[1]s","annotations":{"remora.dev/volumes":"data"}},"status":{"phase":"Succeeded"}},` +
		`{"metadata":{"name":"out","namespace":"%[1]s","annotations":{"remora.dev/volumes":"data","remora.dev/inject":"false"}}}]}`
	for _, c := range []struct {
		name, path, answer string
		level              doctor.Level
		text, fix          string
	}{
		{"too old", "/version", `{"major":"1","minor":"27","gitVersion":"v1.27.3"}`, doctor.Stops, "v1.27.3", "upgrade"},
		{"old", "/version", `{"major":"1","minor":"29","gitVersion":"v1.29.3"}`, doctor.Warns, "v1.29.3", "docs/start/install.md"},
		{"old kernel", "/api/v1/nodes",
			`{"items":[{"metadata":{"name":"a"},"status":{"nodeInfo":{"kernelVersion":"5.4.0-42"}}}]}`,
			doctor.Warns, "5.4.0-42", "kubectl cordon a"},
		{"no CRDs", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/volumeclasses.remora.dev", "", doctor.Stops, "volumeclasses.remora.dev", "kubectl apply"},
		{"no webhook", "/apis/admissionregistration.k8s.io/v1/mutatingwebhookconfigurations/remora", "", doctor.Stops, "no volumes", "kubectl apply"},
		{"no certificate", "/apis/admissionregistration.k8s.io/v1/mutatingwebhookconfigurations/remora", `{"webhooks":[{"name":"pods.remora.dev"}]}`, doctor.Stops, "certificate authority", "logs"},
		{"no server", "/apis/apps/v1/namespaces/remora-system/deployments/remora-webhook", `{"status":{"replicas":2}}`, doctor.Stops, "no server is ready", "describe pods"},
		{"no plugin", "/apis/storage.k8s.io/v1/csinodes", `{"items":[]}`, doctor.Stops, "do not start on a:", "app.kubernetes.io/name=remora-node"},
		{"may not read nodes", "/api/v1/nodes", `{"kind":"Status","apiVersion":"v1","status":"Failure","message":"nodes is forbidden","reason":"Forbidden","code":403}`, doctor.Warns, "forbidden", "kubeconfig"},
		{"no label", "/api/v1/pods", fmt.Sprintf(asks, "wiki"), doctor.Stops, "lacks the label: db-0", "kubectl label namespace wiki remora.dev/injection=enabled"},
		{"older than the webhook", "/api/v1/pods", fmt.Sprintf(asks, "shop"), doctor.Stops, "older than the label or the webhook: db-0", "-n shop rollout restart"},
		{"no namespace opted in", "/api/v1/namespaces", `{"items":[{"metadata":{"name":"wiki"}}]}`, doctor.Warns, "no pod gets volumes", "kubectl label"},
		{"the webhook is not reached", "POST /api/v1/namespaces/shop/pods",
			`{"kind":"Status","apiVersion":"v1","status":"Failure","message":"failed calling webhook \"pods.remora.dev\": context deadline exceeded","reason":"InternalError","code":500}`, doctor.Stops, "deadline exceeded", "9443"},
		{"wrong CA", "POST /api/v1/namespaces/shop/pods", `{"kind":"Status","apiVersion":"v1","status":"Failure",` +
			`"message":"failed calling webhook \"pods.remora.dev\": tls: failed to verify certificate: x509: certificate signed by unknown authority","reason":"InternalError","code":500}`, doctor.Stops, "unknown authority", "--set caBundle="},
		{"webhook skips the pod", "POST /api/v1/namespaces/shop/pods", `{"spec":{}}`, doctor.Stops, "no sidecar", "namespaceSelector"},
	} {
		t.Run(c.name, func(t *testing.T) {
			answers := installed()
			if answers[c.path] = c.answer; c.answer == "" {
				delete(answers, c.path)
			}
			bad := check(t, answers)
			require.Len(t, bad, 1, "%+v", bad)
			require.Equal(t, c.level, bad[0].Level)
			require.Contains(t, bad[0].Text, c.text)
			require.Contains(t, bad[0].Fix, c.fix)
		})
	}
	t.Run("another namespace", func(t *testing.T) {
		answers := installed()
		const hooks, server = "/apis/admissionregistration.k8s.io/v1/mutatingwebhookconfigurations/remora", "/apis/apps/v1/namespaces/%s/deployments/remora-webhook"
		answers[hooks] = `{"webhooks":[{"name":"pods.remora.dev","clientConfig":{"caBundle":"eA==","service":{"namespace":"storage"}}}]}`
		answers[fmt.Sprintf(server, "storage")] = answers[fmt.Sprintf(server, "remora-system")]
		delete(answers, fmt.Sprintf(server, "remora-system"))
		require.Empty(t, check(t, answers))
		answers["/apis/storage.k8s.io/v1/csinodes"] = `{"items":[]}`
		bad := check(t, answers)
		require.Len(t, bad, 1)
		require.Contains(t, bad[0].Fix, "kubectl -n storage get pods")
	})
	t.Run("a webhook rollout is stuck", func(t *testing.T) {
		answers := installed()
		answers["/apis/apps/v1/namespaces/remora-system/deployments/remora-webhook"] = `{"status":{"replicas":3,"readyReplicas":2}}`
		bad := check(t, answers)
		require.Len(t, bad, 1)
		require.Equal(t, doctor.Warns, bad[0].Level)
	})
	t.Run("privileged mode has no plugin", func(t *testing.T) {
		answers := installed()
		answers["/apis/storage.k8s.io/v1/csinodes"] = `{"items":[]}`
		answers["/apis/apps/v1/namespaces/remora-system/deployments/remora-webhook"] = `{"spec":{"template":{"spec":{"containers":[{"args":["webhook","--mode=privileged"]}]}}},"status":{"replicas":2,"readyReplicas":2}}`
		require.Empty(t, check(t, answers))
	})
	_, err := Check(t.Context(), &rest.Config{CAFile: "/not/there"})
	require.ErrorContains(t, err, "/not/there")
}
