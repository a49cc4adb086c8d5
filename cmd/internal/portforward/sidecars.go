// Package portforward reaches the sidecars of a namespace through the API server. Access is
// governed by RBAC: the user must be allowed to list pods and create pods/portforward in the
// namespace (docs/decisions/0036).
package portforward

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/rest"

	"github.com/remora-storage/remora/internal/plain"
	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/webhook"
)

const (
	requestTimeout   = 10 * time.Second
	podListTTL       = 5 * time.Second
	maxResponseBytes = 64 << 20
)

// ErrHostNetwork is the error for a pod whose sidecar cannot be reached by a port-forward.
var ErrHostNetwork = errors.New("the pod has hostNetwork: true, so its sidecar has no port; its spans are still exported")

// Sidecars is a client for the sidecars of one namespace. It is safe for concurrent use, and reuses
// port-forward connections.
type Sidecars struct {
	config    *rest.Config
	api       *rest.RESTClient
	namespace string
	transport *http.Transport // interprets a URL's host as a pod name

	mu     sync.Mutex // guards the fields below; held while pods are listed
	pods   []pod
	listed time.Time
}

type pod struct {
	name        string
	hostNetwork bool
	port        int32
}

// New returns a client for a namespace. It sends no requests.
func New(config *rest.Config, namespace string) (*Sidecars, error) {
	config = rest.CopyConfig(config)
	config.APIPath, config.GroupVersion = "/api", &corev1.SchemeGroupVersion
	config.NegotiatedSerializer = scheme.Codecs.WithoutConversion()
	api, err := rest.RESTClientFor(config)
	s := &Sidecars{config: config, api: api, namespace: namespace}
	s.transport = &http.Transport{DialContext: s.Dial, IdleConnTimeout: time.Minute}
	return s, err
}

// list returns the running pods with a sidecar.
func (s *Sidecars) list(ctx context.Context) ([]pod, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.listed) < podListTTL {
		return s.pods, nil
	}
	var all corev1.PodList
	err := s.api.Get().Namespace(s.namespace).Resource("pods").Param("fieldSelector", "status.phase=Running").
		Timeout(requestTimeout).Do(ctx).Into(&all)
	if err != nil {
		return nil, fmt.Errorf("list the pods of namespace %s: %w", s.namespace, err)
	}
	s.pods, s.listed = nil, time.Now()
	for _, p := range all.Items {
		for _, c := range p.Spec.InitContainers {
			if c.Name == webhook.ContainerName {
				s.pods = append(s.pods, pod{p.Name, p.Spec.HostNetwork, webhook.PortOf(p.Annotations)})
			}
		}
	}
	return s.pods, nil
}

// Pods returns the names of the running pods that have a Remora sidecar.
func (s *Sidecars) Pods(ctx context.Context) (names []string, err error) {
	pods, err := s.list(ctx)
	for _, p := range pods {
		names = append(names, p.name)
	}
	return names, err
}

// Status returns the status of each sidecar. A pod whose sidecar does not respond is listed with
// its error. Status returns an error if no sidecar responds.
func (s *Sidecars) Status(ctx context.Context) (status.Report, error) {
	pods, err := s.list(ctx)
	report, errs := status.Report{Pods: make([]status.Pod, len(pods))}, make([]error, len(pods))
	var all sync.WaitGroup
	for i, p := range pods {
		all.Go(func() {
			b, err := s.Get(ctx, p.name, "/status")
			if err == nil {
				err = json.Unmarshal(b, &report.Pods[i])
			}
			report.Pods[i].Name, errs[i] = p.name, err
			if err != nil {
				report.Pods[i].Error = err.Error()
			}
		})
	}
	all.Wait()
	if len(pods) > 0 && !slices.Contains(errs, nil) {
		err = fmt.Errorf("pod %s: %w", pods[0].name, errs[0])
	}
	return report, err
}

// Get sends a GET request to a pod's sidecar and returns the response body.
func (s *Sidecars) Get(ctx context.Context, pod, path string) ([]byte, error) {
	return s.do(ctx, http.MethodGet, pod, path)
}

// Put sends a PUT request to a pod's sidecar and returns the response body.
func (s *Sidecars) Put(ctx context.Context, pod, path string) ([]byte, error) {
	return s.do(ctx, http.MethodPut, pod, path)
}

// Post sends a POST request to a pod's sidecar and returns the response body, which the caller must
// close. It has no timeout.
func (s *Sidecars) Post(ctx context.Context, pod, path string) (io.ReadCloser, error) {
	return s.open(ctx, http.MethodPost, pod, path)
}

// Stream sends a POST request to a pod's sidecar, and copies the response body to w as it arrives.
// It has no timeout.
func (s *Sidecars) Stream(ctx context.Context, pod, path string, w io.Writer) error {
	body, err := s.Post(ctx, pod, path)
	if err != nil {
		return err
	}
	defer body.Close()
	_, err = io.Copy(w, body)
	return err
}

func (s *Sidecars) do(ctx context.Context, method, name, path string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	body, err := s.open(ctx, method, name, path)
	if err != nil {
		return nil, err
	}
	defer body.Close()
	return io.ReadAll(io.LimitReader(body, maxResponseBytes))
}

// open sends a request and returns the body of a successful response.
func (s *Sidecars) open(ctx context.Context, method, name, path string) (io.ReadCloser, error) {
	pods, err := s.list(ctx)
	if err != nil {
		return nil, err
	}
	target := pod{port: webhook.Port}
	if i := slices.IndexFunc(pods, func(p pod) bool { return p.name == name }); i >= 0 {
		target = pods[i]
	}
	if target.hostNetwork {
		return nil, ErrHostNetwork
	}
	q, err := http.NewRequestWithContext(ctx, method, fmt.Sprintf("http://%s:%d%s", url.PathEscape(name), target.port, path), nil)
	if err != nil {
		return nil, err
	}
	response, err := s.transport.RoundTrip(q)
	if err != nil {
		return nil, err
	} else if response.StatusCode == http.StatusOK {
		return response.Body, nil
	}
	defer response.Body.Close()
	b, _ := io.ReadAll(io.LimitReader(response.Body, maxResponseBytes)) // the status alone is also useful
	var failure struct{ Error string }
	switch {
	case json.Unmarshal(b, &failure) == nil:
		return nil, errors.New(plain.Line(failure.Error))
	case response.StatusCode == http.StatusNotFound:
		return nil, errors.New("the pod's sidecar is older than this command; upgrade it (docs/operate/upgrade.md)")
	}
	return nil, errors.New(response.Status)
}
