package kube

import (
	"context"
	"errors"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/watch"
	toolscache "k8s.io/client-go/tools/cache"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// Watcher holds the callbacks of a watch. An error from a callback ends the watch.
type Watcher[T any] struct {
	Listed  func(all []T) error
	Changed func(object *T, removed bool) error
}

// follow reports a list of objects, and then their changes until the connection closes. It does not
// use an informer, which resumes a watch: after an etcd restore, the API server would silently wait
// for a resource version that lies in the future.
func (w Watcher[T]) follow(ctx context.Context, items []T, label, version string, start toolscache.WatchFuncWithContext) error {
	if err := w.Listed(items); err != nil {
		return err
	}
	events, err := classify(start(ctx, metav1.ListOptions{
		LabelSelector: label, ResourceVersion: version, TimeoutSeconds: new(int64(600))}))
	if err != nil {
		return err
	}
	defer events.Stop()
	for event := range events.ResultChan() {
		object, ok := any(event.Object).(*T)
		if !ok { // an error event; the caller lists again
			break
		}
		if err := w.Changed(object, event.Type == watch.Deleted); err != nil {
			return err
		}
	}
	return nil
}

// WatchVolumes watches the Volumes that have a label, until the connection closes.
func (c *Client) WatchVolumes(ctx context.Context, label string, w Watcher[v1alpha1.VolumeObject]) error {
	list, err := classify(c.volumes("").List(ctx, metav1.ListOptions{LabelSelector: label}))
	if err != nil {
		return err
	}
	return w.follow(ctx, list.Items, label, list.ResourceVersion, c.streams.volumes("").Watch)
}

// WatchConfigMaps watches the ConfigMaps that have a label, until the connection closes.
func (c *Client) WatchConfigMaps(ctx context.Context, namespace, label string, w Watcher[corev1.ConfigMap]) error {
	list, err := classify(c.core.ConfigMaps(namespace).List(ctx, metav1.ListOptions{LabelSelector: label}))
	if err != nil {
		return err
	}
	return w.follow(ctx, list.Items, label, list.ResourceVersion, c.streams.core.ConfigMaps(namespace).Watch)
}

// ConfigMaps lists the ConfigMaps that have a label.
func (c *Client) ConfigMaps(ctx context.Context, namespace, label string) ([]corev1.ConfigMap, error) {
	list, err := classify(c.core.ConfigMaps(namespace).List(ctx, metav1.ListOptions{LabelSelector: label}))
	return list.Items, err
}

// PutConfigMap creates a ConfigMap, or replaces it unconditionally.
func (c *Client) PutConfigMap(ctx context.Context, m *corev1.ConfigMap) error {
	_, err := classify(c.core.ConfigMaps(m.Namespace).Update(ctx, m, metav1.UpdateOptions{}))
	if errors.Is(err, ErrNotFound) {
		_, err = classify(c.core.ConfigMaps(m.Namespace).Create(ctx, m, metav1.CreateOptions{}))
	}
	return err
}
