package kube

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
)

// kubeletPort is where a kubelet listens, unless it was told otherwise.
const kubeletPort = "10250"

// EvictionHard asks the kubelet at address (IP, or IP:PORT) when it evicts pods, by signal. Its certificate must be one that the API server's
// authority signed, for the client's credentials go there; and the client needs the right to get nodes/configz, which kubelets
// know since Kubernetes 1.33.
func (c *Client) EvictionHard(ctx context.Context, address string) (map[string]string, error) {
	if net.ParseIP(address) != nil {
		address = net.JoinHostPort(address, kubeletPort)
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+address+"/configz", nil)
	if err != nil {
		return nil, fmt.Errorf("kubelet: %w", err)
	}
	direct := *c.http
	direct.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse } // the credentials go nowhere else
	res, err := direct.Do(req)
	if err != nil {
		return nil, fmt.Errorf("kubelet: %w", err)
	}
	defer res.Body.Close()
	b, err := io.ReadAll(io.LimitReader(res.Body, maxAnswer))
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
