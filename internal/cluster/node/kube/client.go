// Package kube adapts client-go to the node plugin. It reads a few kinds of objects, and writes
// Volumes, the node's ConfigMaps and events. It has no caches and needs no
// discovery, so the plugin starts while the API server is unavailable.
package kube

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/client-go/gentype"
	typedcorev1 "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/rest"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/internal/scrapeauth/review"
	"github.com/remora-storage/remora/internal/kubeconfig"
	"github.com/remora-storage/remora/volume"
)

// callTimeout bounds one request.
const callTimeout = 10 * time.Second

// ErrNotFound means that the object does not exist.
var ErrNotFound = volume.ErrNotFound

// ErrRefused means that the API server rejected the request and changed nothing. Errors that match
// ErrNotFound or ErrConflict also match ErrRefused.
var ErrRefused = errors.New("refused")

// ErrConflict means that the object already exists, or has changed since it was read.
var ErrConflict = volume.ErrConflict

// ErrForbidden means that RBAC or an admission policy has denied the request. It matches ErrRefused too.
var ErrForbidden = errors.New("forbidden")

// ReadFunc reads the object at an API path, as Client.Read does.
type ReadFunc func(ctx context.Context, path string, into any) (found bool, err error)

// Client sends requests to the API server. It is safe for concurrent use.
type Client struct {
	clients         // with callTimeout
	streams clients // without a timeout, for watches
	reviews *review.Client
}

type clients struct {
	core   *typedcorev1.CoreV1Client
	remora *rest.RESTClient
	params runtime.ParameterCodec
}

// New creates a Client from a kubeconfig file, or from the in-cluster configuration if the path is
// empty. It sends no request.
func New(path, userAgent string) (*Client, error) {
	c := &Client{}
	cfg, err := kubeconfig.Load(path)
	if err == nil {
		// Client-side rate limiting would delay the start of pods.
		cfg.UserAgent, cfg.QPS, cfg.ContentType = userAgent, -1, runtime.ContentTypeJSON
		err = errors.Join(c.clients.configure(*cfg, callTimeout), c.streams.configure(*cfg, 0))
	}
	if err == nil {
		c.reviews, err = review.New(cfg)
	}
	if err != nil {
		return nil, fmt.Errorf("configure the API server client: %w", err)
	}
	return c, nil
}

func (c *clients) configure(cfg rest.Config, timeout time.Duration) (err error) {
	cfg.Timeout = timeout
	if c.core, err = typedcorev1.NewForConfig(&cfg); err != nil {
		return err
	}
	kinds := runtime.NewScheme()
	metav1.AddToGroupVersion(kinds, corev1.SchemeGroupVersion)
	if err := v1alpha1.AddToScheme(kinds); err != nil {
		return err
	}
	cfg.APIPath, cfg.GroupVersion = "/apis", &schema.GroupVersion{Group: v1alpha1.Group, Version: v1alpha1.Version}
	cfg.NegotiatedSerializer, c.params = serializer.NewCodecFactory(kinds).WithoutConversion(), runtime.NewParameterCodec(kinds)
	c.remora, err = rest.RESTClientFor(&cfg)
	return err
}

func (c *clients) volumes(namespace string) *gentype.ClientWithList[*v1alpha1.VolumeObject, *v1alpha1.VolumeObjectList] {
	return gentype.NewClientWithList(v1alpha1.VolumeResource, c.remora, c.params, namespace,
		func() *v1alpha1.VolumeObject { return &v1alpha1.VolumeObject{} },
		func() *v1alpha1.VolumeObjectList { return &v1alpha1.VolumeObjectList{} })
}

// classify makes the error of a request match the errors of this package.
func classify[T any](result T, err error) (T, error) {
	if err == nil {
		return result, nil
	}
	var code int32
	if status, ok := errors.AsType[*apierrors.StatusError](err); ok {
		code = status.ErrStatus.Code
		err = fmt.Errorf("%d: %w", code, err)
	}
	switch err = fmt.Errorf("API server: %w", err); {
	case code == http.StatusNotFound:
		err = fmt.Errorf("%w: %w: %w", ErrRefused, ErrNotFound, err)
	case code == http.StatusConflict:
		err = fmt.Errorf("%w: %w: %w", ErrRefused, ErrConflict, err)
	case code == http.StatusForbidden:
		err = fmt.Errorf("%w: %w: %w", ErrRefused, ErrForbidden, err)
	case code == http.StatusBadRequest: // such as a field that an outdated CRD lacks
		err = fmt.Errorf("%w: %w; apply the manifests of this version", ErrRefused, err)
	case code/100 == 4 && code != http.StatusTooManyRequests:
		err = fmt.Errorf("%w: %w", ErrRefused, err)
	}
	return result, err
}

// MayScrape reports whether a bearer token may read the metrics of all tenants.
func (c *Client) MayScrape(ctx context.Context, token string) (bool, error) {
	return c.reviews.MayScrape(ctx, token)
}
