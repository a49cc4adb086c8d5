package kube

import (
	"context"
	"errors"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// Reservations stores the reservations of namespaces' budgets. It implements node.Reservations.
type Reservations struct {
	Client    *Client
	Namespace string // the namespace in which Remora is installed
}

// Reservations returns the named ConfigMap, or a new one if it does not exist.
func (r Reservations) Reservations(ctx context.Context, name string) (*corev1.ConfigMap, error) {
	m, err := classify(r.Client.core.ConfigMaps(r.Namespace).Get(ctx, name, metav1.GetOptions{}))
	if errors.Is(err, ErrNotFound) {
		return &corev1.ConfigMap{Namespace: r.Namespace, Name: name}, nil
	}
	return m, err
}

// SaveReservations returns ErrConflict if the ConfigMap was created, changed or deleted since it was
// read.
func (r Reservations) SaveReservations(ctx context.Context, m *corev1.ConfigMap) (err error) {
	if m.ResourceVersion == "" {
		_, err = classify(r.Client.core.ConfigMaps(r.Namespace).Create(ctx, m, metav1.CreateOptions{}))
	} else if _, err = classify(r.Client.core.ConfigMaps(r.Namespace).Update(ctx, m, metav1.UpdateOptions{})); errors.Is(err, ErrNotFound) {
		err = fmt.Errorf("%w: %w", ErrConflict, err)
	}
	return err
}

// VolumesIn lists the Volumes of a namespace.
func (r Reservations) VolumesIn(ctx context.Context, namespace string) ([]v1alpha1.VolumeObject, error) {
	list, err := classify(r.Client.volumes(namespace).List(ctx, metav1.ListOptions{}))
	return list.Items, err
}
