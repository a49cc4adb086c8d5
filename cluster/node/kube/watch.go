package kube

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// Watcher holds the callbacks of a watch. An error from a callback ends the watch.
type Watcher[T any] struct {
	Listed  func(all []T) error
	Changed func(object *T, removed bool) error
}

// watchSeconds is the server-side timeout of a watch.
const watchSeconds = 600

// watch lists objects, and then reports changes until the connection closes. A watch is never
// resumed, because after an etcd restore the API server would silently wait for a resource version
// that lies in the future.
func watch[T any](ctx context.Context, c *Client, path, selector string, w Watcher[T]) error {
	query := url.Values{"labelSelector": {selector}}
	var list struct {
		Metadata metav1.ListMeta
		Items    []T
	}
	if err := c.do(ctx, http.MethodGet, path+"?"+query.Encode(), nil, &list); err != nil {
		return err
	}
	if err := w.Listed(list.Items); err != nil {
		return err
	}
	query.Set("watch", "1")
	query.Set("resourceVersion", list.Metadata.ResourceVersion)
	query.Set("timeoutSeconds", strconv.Itoa(watchSeconds))
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, c.base.JoinPath(path).String()+"?"+query.Encode(), nil)
	if err != nil {
		return err
	}
	res, err := c.http.Do(req)
	if err != nil {
		return fmt.Errorf("API server: %w", err)
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		return refusal("WATCH", path, res.StatusCode, nil)
	}
	for events := json.NewDecoder(res.Body); ; {
		var event struct {
			Type   string
			Object *T
		}
		switch err := events.Decode(&event); {
		case errors.Is(err, io.EOF) || event.Type == "ERROR":
			return nil
		case err != nil:
			return fmt.Errorf("API server: watch %s: %w", path, err)
		}
		if err := w.Changed(event.Object, event.Type == "DELETED"); err != nil {
			return err
		}
	}
}

// WatchVolumes watches the Volumes that have a label, until the connection closes.
func (c *Client) WatchVolumes(ctx context.Context, label string, w Watcher[v1alpha1.VolumeObject]) error {
	return watch(ctx, c, "/apis/"+v1alpha1.APIVersion+"/"+v1alpha1.VolumeResource, label, w)
}

func configMaps(namespace string) string { return "/api/v1/namespaces/" + namespace + "/configmaps" }

// WatchConfigMaps watches the ConfigMaps that have a label, until the connection closes.
func (c *Client) WatchConfigMaps(ctx context.Context, namespace, label string, w Watcher[corev1.ConfigMap]) error {
	return watch(ctx, c, configMaps(namespace), label, w)
}

// ConfigMaps lists the ConfigMaps that have a label.
func (c *Client) ConfigMaps(ctx context.Context, namespace, label string) ([]corev1.ConfigMap, error) {
	var list corev1.ConfigMapList
	err := c.do(ctx, http.MethodGet, configMaps(namespace)+"?labelSelector="+url.QueryEscape(label), nil, &list)
	return list.Items, err
}

// PutConfigMap creates a ConfigMap, or replaces it unconditionally.
func (c *Client) PutConfigMap(ctx context.Context, m *corev1.ConfigMap) error {
	err := c.do(ctx, http.MethodPut, configMaps(m.Namespace)+"/"+m.Name, m, nil)
	if errors.Is(err, ErrNotFound) {
		err = c.do(ctx, http.MethodPost, configMaps(m.Namespace), m, nil)
	}
	return err
}
