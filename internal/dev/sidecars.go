package dev

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/sidecar/status"
)

// Sidecars is a client for the sidecars of one namespace in the `remora dev` that runs on Dir.
type Sidecars struct{ Dir, Namespace string }

// FindSidecars returns a client for a namespace, or an error if the namespace has no pods. An empty
// namespace selects that of the first pod.
func FindSidecars(ctx context.Context, dir, namespace string) (Sidecars, error) {
	s := Sidecars{dir, namespace}
	report, err := Status(ctx, dir)
	if err != nil {
		return s, err
	}
	var known []string
	for _, p := range report.Pods {
		if n := s.namespaceOf(p.Name); !slices.Contains(known, n) {
			known = append(known, n)
		}
	}
	if namespace == "" {
		s.Namespace = append(known, corev1.NamespaceDefault)[0]
	} else if !slices.Contains(known, namespace) {
		return s, fmt.Errorf("namespace %q has no pod in this remora dev; use one of: %s", namespace, strings.Join(known, ", "))
	}
	return s, nil
}

// namespaceOf returns the namespace of a title. It checks that the namespace exists, because a pod
// name in the default namespace may also contain a dot.
func (s Sidecars) namespaceOf(title string) string {
	if namespace, _, ok := strings.Cut(title, "."); ok {
		if _, err := os.Stat(layout(s.Dir).volumes(namespace)); err == nil {
			return namespace
		}
	}
	return corev1.NamespaceDefault
}

// Status returns the status of the namespace's pods and keepers.
func (s Sidecars) Status(ctx context.Context) (status.Report, error) {
	report, err := Status(ctx, s.Dir)
	report.Pods = slices.DeleteFunc(report.Pods, func(p status.Pod) bool { return s.namespaceOf(p.Name) != s.Namespace })
	return report, err
}

// Pods returns the titles of the namespace's pods that have volumes.
func (s Sidecars) Pods(ctx context.Context) ([]string, error) {
	report, err := s.Status(ctx)
	var pods []string
	for _, p := range report.Pods {
		if len(p.Volumes) > 0 {
			pods = append(pods, p.Name)
		}
	}
	return pods, err
}

// getTimeout is longer than sidecarTimeout, because diagnosing slowness requires a response from a
// slow sidecar.
const getTimeout = 3 * time.Second

// Get sends a GET request to a pod's sidecar and returns the response body.
func (s Sidecars) Get(ctx context.Context, pod, path string) ([]byte, error) {
	return s.do(ctx, http.MethodGet, pod, path)
}

// Put sends a PUT request to a pod's sidecar and returns the response body.
func (s Sidecars) Put(ctx context.Context, pod, path string) ([]byte, error) {
	return s.do(ctx, http.MethodPut, pod, path)
}

// Stream sends a POST request to a pod's sidecar, and copies the response body to w as it arrives.
// It has no timeout.
func (s Sidecars) Stream(ctx context.Context, pod, path string, w io.Writer) error {
	err := call(ctx, layout(s.Dir).sidecar(pod), http.MethodPost, path, w)
	if errors.Is(err, errNoRoute) {
		return errors.New("the pod's sidecar is older than this command; restart remora dev with this release")
	}
	return err
}

// FindVolume returns the pod that uses a volume of the `remora dev` on dir, and the name of the
// Volume object. title is the volume's name as `remora status` prints it.
func FindVolume(ctx context.Context, dir, title string) (pod, volume string, _ error) {
	report, err := Status(ctx, dir)
	if err != nil {
		return "", "", err
	}
	var known []string
	for _, p := range report.Pods {
		for _, v := range p.Volumes {
			if known = append(known, tenant(&p)+v.Volume); tenant(&p)+v.Volume != title {
				continue
			}
			if v.State != status.Mounted {
				return "", "", fmt.Errorf("volume %s is %s; retry when remora status shows it as Mounted", title, v.State)
			}
			return p.Name, v.Volume, nil
		}
	}
	return "", "", fmt.Errorf("no pod of this remora dev uses a volume %q; volumes in use: %s",
		title, cmp.Or(strings.Join(known, ", "), "none"))
}

func (s Sidecars) do(ctx context.Context, method, pod, path string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, getTimeout)
	defer cancel()
	var b bytes.Buffer
	err := call(ctx, layout(s.Dir).sidecar(pod), method, path, &b)
	return b.Bytes(), err
}
