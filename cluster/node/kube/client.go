// Package kube is the node plugin's API server client. It reads a few kinds of objects, and writes
// Volumes, key Secrets, the node's contact ConfigMap and events. It sends plain JSON over
// client-go's transport, and has no caches.
package kube

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/remora-storage/remora/volume"
)

// callTimeout bounds one request.
const callTimeout = 10 * time.Second

// maxAnswer limits the size of a response. It must allow a list of all Volumes of a node.
const maxAnswer = 32 << 20

// ErrNotFound means that the object does not exist.
var ErrNotFound = volume.ErrNotFound

// ErrRefused means that the API server rejected the request and changed nothing. Errors that match
// ErrNotFound or ErrConflict also match ErrRefused.
var ErrRefused = errors.New("refused")

// ErrConflict means that the object already exists, or has changed since it was read.
var ErrConflict = volume.ErrConflict

var errBadRequest = errors.New("bad request")

// Client sends requests to the API server. It is safe for concurrent use.
type Client struct {
	http *http.Client
	base *url.URL
}

// New creates a Client from a kubeconfig file, or from the in-cluster configuration if the path is
// empty. It sends no request.
func New(kubeconfig, userAgent string) (*Client, error) {
	cfg, err := clientcmd.BuildConfigFromFlags("", kubeconfig)
	if err != nil {
		return nil, fmt.Errorf("configure the API server client: %w", err)
	}
	cfg.UserAgent = userAgent
	hc, err := rest.HTTPClientFor(cfg)
	if err != nil {
		return nil, fmt.Errorf("configure the API server client: %w", err)
	}
	base, _, err := rest.DefaultServerUrlFor(cfg)
	if err != nil {
		return nil, fmt.Errorf("determine the API server's address: %w", err)
	}
	return &Client{http: hc, base: base}, nil
}

// do sends a request with the JSON body in, if not nil, and decodes the response into out.
func (c *Client) do(ctx context.Context, method, path string, in, out any) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	var body io.Reader
	if in != nil {
		b, err := json.Marshal(in)
		if err != nil {
			return err
		}
		body = bytes.NewReader(b)
	}
	path, query, _ := strings.Cut(path, "?")
	u := c.base.JoinPath(path)
	u.RawQuery = query
	req, err := http.NewRequestWithContext(ctx, method, u.String(), body)
	if err != nil {
		return err
	}
	req.Header.Set("Accept", "application/json")
	if in != nil {
		req.Header.Set("Content-Type", "application/json")
	}
	res, err := c.http.Do(req)
	if err != nil {
		return fmt.Errorf("API server: %w", err)
	}
	defer res.Body.Close()
	b, err := io.ReadAll(io.LimitReader(res.Body, maxAnswer))
	if err != nil {
		return fmt.Errorf("API server: %s %s: %w", method, path, err)
	}
	if res.StatusCode/100 != 2 {
		return refusal(method, path, res.StatusCode, b)
	}
	if out == nil {
		return nil
	}
	if err := json.Unmarshal(b, out); err != nil {
		return fmt.Errorf("API server: %s %s: %w", method, path, err)
	}
	return nil
}

func refusal(method, path string, code int, body []byte) error {
	why := http.StatusText(code)
	var st metav1.Status
	if json.Unmarshal(body, &st) == nil && st.Message != "" {
		why = st.Message
	}
	err := fmt.Errorf("API server: %s %s: %d: %s", method, path, code, why)
	switch {
	case code == http.StatusNotFound:
		return fmt.Errorf("%w: %w: %w", ErrRefused, ErrNotFound, err)
	case code == http.StatusBadRequest:
		return fmt.Errorf("%w: %w: %w", ErrRefused, errBadRequest, err)
	case code == http.StatusConflict:
		return fmt.Errorf("%w: %w: %w", ErrRefused, ErrConflict, err)
	case code/100 == 4 && code != http.StatusTooManyRequests:
		return fmt.Errorf("%w: %w", ErrRefused, err)
	}
	return err
}
