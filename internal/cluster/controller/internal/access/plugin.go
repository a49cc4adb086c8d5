package access

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"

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
	target := url.URL{Scheme: "https", Host: plugin.Address, Path: path, RawQuery: query.Encode()}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, target.String(), nil)
	if err != nil {
		return result, err
	}
	req.Header.Set(telemetry.TraceparentHeader, telemetry.Traceparent(ctx))
	verified, err := plugin.Client(health.PluginTenant)
	if err != nil {
		return result, err
	}
	verified.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &c.Certificate, nil }
	res, err := (&http.Transport{DisableKeepAlives: true, TLSClientConfig: verified}).RoundTrip(req)
	if err != nil {
		return result, fmt.Errorf("request to the node plugin on %s: %w", node, err)
	}
	defer res.Body.Close()
	body, err := io.ReadAll(io.LimitReader(res.Body, 1<<20))
	if res.StatusCode != http.StatusOK {
		return result, fmt.Errorf("request to the node plugin on %s: %s", node, bytes.TrimSpace(body))
	}
	err = cmp.Or(err, json.Unmarshal(body, &result))
	return result, err
}
