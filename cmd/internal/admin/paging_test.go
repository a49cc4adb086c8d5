package admin

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/webhook/spec"
)

// manyPods serves a number of pending pods, of which every hundredth is injected.
type manyPods struct {
	client.Reader
	total, requests int
}

func (m *manyPods) List(_ context.Context, list client.ObjectList, options ...client.ListOption) error {
	m.requests++
	o := new(client.ListOptions).ApplyOptions(options)
	if o.Limit == 0 {
		return fmt.Errorf("a list of %d pods has no limit", m.total)
	}
	first, _ := strconv.Atoi(o.Continue) // empty for the first page
	end := min(first+int(o.Limit), m.total)
	pods := list.(*corev1.PodList)
	for i := first; i < end; i++ {
		pod := corev1.Pod{Namespace: "shop", Name: fmt.Sprint("pod-", i)}
		if i%100 == 0 {
			pod.Annotations = map[string]string{spec.KeyStatus: "{}"}
		}
		pods.Items = append(pods.Items, pod)
	}
	if end < m.total {
		pods.Continue = strconv.Itoa(end)
	}
	return nil
}

func TestPagerKeepsOnlyRemorasPods(t *testing.T) {
	server := &manyPods{total: 1201}
	p := &pager{Reader: server, system: "remora-system"}
	var pods corev1.PodList
	require.NoError(t, p.List(t.Context(), &pods))
	require.Equal(t, 3, server.requests)
	require.Len(t, pods.Items, 13)
	require.Equal(t, "pod-1200", pods.Items[12].Name)
	require.Len(t, p.unready, 13)
}

func TestVolumesOfAllPagesAreListed(t *testing.T) {
	pages := map[string]string{
		"":     `{"items":[{"metadata":{"name":"c"}},{"metadata":{"name":"a"}}],"metadata":{"continue":"next"}}`,
		"next": `{"items":[{"metadata":{"name":"b"},"spec":{"size":4096}}]}`,
	}
	list := func() ([]*v1alpha1.VolumeObject, error) {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			page, exists := pages[r.FormValue("continue")]
			if !exists {
				w.WriteHeader(http.StatusForbidden)
			}
			fmt.Fprint(w, page)
		}))
		defer server.Close()
		c, err := Connect(&rest.Config{Host: server.URL}, "", nil)
		require.NoError(t, err)
		return listVolumes(t.Context(), c.pods.CoreV1().RESTClient())
	}
	volumes, err := list()
	require.NoError(t, err)
	require.Len(t, volumes, 3)
	require.Equal(t, "abc", volumes[0].Name+volumes[1].Name+volumes[2].Name)
	require.EqualValues(t, 4096, volumes[1].Spec.Size)

	pages["next"] = `{"items":[{"spec":{"size":"large"}}]}`
	_, err = list()
	require.Error(t, err, "a Volume that cannot be decoded must not be omitted")

	delete(pages, "next")
	_, err = list()
	require.True(t, apierrors.IsForbidden(err), err)
}
