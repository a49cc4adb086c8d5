package admin

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/remora-storage/remora/cmd/internal/portforward"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/volume/health"
)

const (
	reportTimeout = 4 * time.Second
	// forwardAfter is how long the pod proxy gets before a port-forward is tried beside it.
	forwardAfter   = 500 * time.Millisecond
	maxReportBytes = 64 << 20
)

// FetchReports adds each node plugin's health report to the state.
func (c *Cluster) FetchReports(ctx context.Context, s *rules.State) error {
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	reports := make([]*health.Node, len(s.Contacts))
	var requests errgroup.Group
	for i, m := range s.Contacts {
		requests.Go(func() error {
			text, err := c.fetchReport(ctx, m.Namespace, health.ParseContact(m.Name, m.Data).Pod)
			switch {
			case apierrors.IsForbidden(err):
				return err
			case err != nil:
				// An unresponsive node is not an error. Its report stays nil.
				return nil
			}
			return json.Unmarshal(text, &reports[i])
		})
	}
	err := requests.Wait()
	for i, m := range s.Contacts {
		name := health.ParseContact(m.Name, nil).Node
		if n, exists := s.Nodes[name]; exists {
			n.Report = reports[i]
			s.Nodes[name] = n
		}
	}
	return err
}

// fetchReport reads the report of one node plugin through the pod proxy, or else through a port-forward.
// Many managed control planes cannot reach pods, but all reach the kubelets, which serve port-forwards.
// If both fail, the error is that of the proxy.
func (c *Cluster) fetchReport(ctx context.Context, namespace, pod string) ([]byte, error) {
	proxying, stopProxy := context.WithCancel(ctx)
	defer stopProxy()
	forwarding, stopForward := context.WithCancel(ctx)
	defer stopForward()
	proxyEnded := make(chan struct{})
	var forwarded []byte
	var fallback errgroup.Group
	fallback.Go(func() (err error) {
		select {
		case <-proxyEnded:
		case <-time.After(forwardAfter):
		}
		if forwarded, err = c.forwardReport(forwarding, namespace, pod); err == nil {
			stopProxy()
		}
		return err
	})
	proxied, err := c.pods.CoreV1().Pods(namespace).ProxyGet("https", pod, strconv.Itoa(health.Port), health.Path, nil).DoRaw(proxying)
	if err == nil {
		stopForward()
	}
	close(proxyEnded)
	if fallback.Wait() == nil {
		return forwarded, nil
	}
	return proxied, err
}

func (c *Cluster) forwardReport(ctx context.Context, namespace, pod string) ([]byte, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	pods, err := portforward.New(c.REST, namespace)
	if err != nil {
		return nil, err
	}
	q, err := http.NewRequestWithContext(ctx, http.MethodGet, fmt.Sprintf("https://%s:%d%s", pod, health.Port, health.Path), nil)
	if err != nil {
		return nil, err
	}
	// The API server and the kubelet authenticate the pod, and the pod proxy does not verify it either.
	transport := http.Transport{DialContext: pods.Dial, DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}
	response, err := transport.RoundTrip(q)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("health report of pod %s: %s", pod, response.Status)
	}
	return io.ReadAll(io.LimitReader(response.Body, maxReportBytes))
}
