package kube

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
)

// kubeletPort is the kubelet's default port.
const kubeletPort = "10250"

// EvictionHard returns the hard eviction thresholds, by signal, of the kubelet at address (IP or
// IP:PORT). The kubelet's certificate must be signed by the API server's CA, because the request
// carries the client's credentials. The client needs permission to get nodes/configz, which
// kubelets support since Kubernetes 1.33.
func (c *Client) EvictionHard(ctx context.Context, address string) (map[string]string, error) {
	if net.ParseIP(address) != nil {
		address = net.JoinHostPort(address, kubeletPort)
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+address+"/configz", nil)
	if err != nil {
		return nil, fmt.Errorf("kubelet: %w", err)
	}
	direct := *c.remora.Client
	// Do not follow redirects, so that the credentials are never sent elsewhere.
	direct.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	res, err := direct.Do(req)
	if err != nil {
		return nil, fmt.Errorf("kubelet: %w", err)
	}
	defer res.Body.Close()
	b, err := io.ReadAll(io.LimitReader(res.Body, 1<<20))
	if err != nil {
		return nil, fmt.Errorf("kubelet: /configz: %w", err)
	}
	if res.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("kubelet: /configz: %s: %.200s", res.Status, b)
	}
	var config struct {
		Kubelet struct {
			EvictionHard map[string]string `json:"evictionHard"`
		} `json:"kubeletconfig"`
	}
	if err := json.Unmarshal(b, &config); err != nil {
		return nil, fmt.Errorf("kubelet: /configz: %w", err)
	}
	return config.Kubelet.EvictionHard, nil
}
