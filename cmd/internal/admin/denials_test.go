package admin

import (
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/rest"
)

func TestADenialNamesTheMissingRole(t *testing.T) {
	for denial, want := range map[string]string{
		`cannot list resource "pods" in API group "" in the namespace "shop"`:                 "ask for the role view in shop",
		`cannot create resource "pods/portforward" in API group "" in the namespace "shop"`:   "ask for the role edit in shop",
		`cannot list resource "volumes" in API group "remora.dev" at the cluster scope`:       "name your namespace with -n",
		`cannot list resource "configmaps" in API group "" in the namespace "remora-keys"`:    "is for administrators",
		`violates PodSecurity "restricted:latest", which is no matter of the user's own role`: "violates PodSecurity",
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			status := apierrors.NewForbidden(schema.GroupResource{}, "", errors.New(denial)).Status()
			status.APIVersion, status.Kind = "v1", "Status"
			w.Header().Set("Content-Type", "application/json")
			w.WriteHeader(http.StatusForbidden)
			assert.NoError(t, json.NewEncoder(w).Encode(status))
		}))
		c, err := Connect(&rest.Config{Host: server.URL}, "shop", nil)
		require.NoError(t, err)
		_, err = c.pods.CoreV1().Pods("shop").List(t.Context(), metav1.ListOptions{})
		server.Close()
		require.True(t, apierrors.IsForbidden(err))
		require.ErrorContains(t, err, want)
	}
}
