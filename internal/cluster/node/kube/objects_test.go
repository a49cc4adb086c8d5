package kube

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/rest"
)

// Sidecars supply parts of some messages.
func TestEventsArePlainText(t *testing.T) {
	messages := make(chan string, 1)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var e corev1.Event
		assert.NoError(t, json.NewDecoder(r.Body).Decode(&e))
		messages <- e.Message
		w.Header().Set("Content-Type", runtime.ContentTypeJSON)
		assert.NoError(t, json.NewEncoder(w).Encode(e))
	}))
	defer server.Close()
	var c Client
	cfg := rest.Config{Host: server.URL, ContentType: runtime.ContentTypeJSON}
	require.NoError(t, c.clients.configure(cfg, callTimeout))
	require.NoError(t, c.Record(t.Context(), "n1", Event{Namespace: "shop", Message: "a\x1b[2J\nb"}))
	require.Equal(t, `a\u001b[2J b`, <-messages)
}
