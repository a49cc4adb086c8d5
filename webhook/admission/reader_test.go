package admission

import (
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"
	"k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/rest/fake"

	"github.com/remora-storage/remora/internal/apipath"
)

func TestReaderRejectsUncleanPaths(t *testing.T) {
	api := &fake.RESTClient{NegotiatedSerializer: scheme.Codecs, Err: http.ErrServerClosed}
	_, err := reader{api}.Read(t.Context(), "/apis/batch/v1/namespaces/shop/jobs/../../bank/jobs/x", new(struct{}))
	require.ErrorIs(t, err, apipath.ErrInvalid)
}
