package kube

import (
	"context"

	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/internal/apipath"
)

// ReadFunc reads the object at an API path, as Client.Read does.
type ReadFunc func(ctx context.Context, path string, into any) (found bool, err error)

// Secret returns the data of a Secret, or nil if the Secret does not exist.
func (read ReadFunc) Secret(ctx context.Context, namespace, name string) (map[string][]byte, error) {
	path, err := apipath.Join("v1", "namespaces", namespace, "secrets", name)
	if err != nil {
		return nil, err
	}
	var secret corev1.Secret
	_, err = read(ctx, path, &secret)
	return secret.Data, err
}
