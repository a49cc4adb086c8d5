package access

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/identity"
	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/volume/health"
)

// callPlugin sends a request to a node plugin, authenticated as the controller.
func callPlugin[T any](ctx context.Context, c *Client, node, path string, query url.Values) (result T, _ error) {
	var plugin identity.Access
	for _, m := range c.State().Contacts {
		if contact := health.ParseContact(m.Name, m.Data); contact.Node == node {
			plugin = identity.Access{Address: contact.Plugin, Roots: contact.Authority}
		}
	}
	if plugin.Address == "" {
		return result, fmt.Errorf("node %s has no registered node plugin", node)
	}
	token, err := c.ensureToken(ctx)
	if err != nil {
		return result, err
	}
	target := url.URL{Scheme: "https", Host: plugin.Address, Path: path, RawQuery: query.Encode()}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, target.String(), nil)
	if err != nil {
		return result, err
	}
	req.Header.Set("Authorization", "Bearer "+token)
	req.Header.Set(telemetry.TraceparentHeader, telemetry.Traceparent(ctx))
	verified, err := plugin.Client(health.PluginTenant)
	if err != nil {
		return result, err
	}
	res, err := (&http.Transport{DisableKeepAlives: true, TLSClientConfig: verified}).RoundTrip(req)
	if err != nil {
		return result, fmt.Errorf("request to the node plugin on %s: %w", node, err)
	}
	defer res.Body.Close()
	body, err := io.ReadAll(io.LimitReader(res.Body, 1<<20))
	switch res.StatusCode {
	case http.StatusOK:
		err = cmp.Or(err, json.Unmarshal(body, &result))
		return result, err
	case http.StatusNotFound:
		return result, fmt.Errorf("the node plugin on %s is too old to support snapshots; upgrade it", node)
	case http.StatusForbidden:
		c.token.Store(nil)
	}
	return result, fmt.Errorf("request to the node plugin on %s: %s", node, bytes.TrimSpace(body))
}

// ensureToken returns the controller's token. On first use it creates the token, in a namespace
// that only the node plugins and the controller can read.
func (c *Client) ensureToken(ctx context.Context) (string, error) {
	if token := c.token.Load(); token != nil {
		return *token, nil
	}
	s := &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Namespace: v1alpha1.KeysNamespace, Name: health.TokenSecret},
		Data: map[string][]byte{health.TokenField: []byte(rand.Text())}}
	err := c.Live.Create(ctx, s)
	if apierrors.IsAlreadyExists(err) {
		err = c.Live.Get(ctx, client.ObjectKeyFromObject(s), s)
	}
	if err != nil {
		return "", fmt.Errorf("create or read the controller token: %w", err)
	}
	token := string(s.Data[health.TokenField])
	c.token.Store(&token)
	return token, nil
}
