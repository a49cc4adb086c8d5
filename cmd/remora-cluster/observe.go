package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/remora-storage/remora/cmd/observe"
	"github.com/remora-storage/remora/telemetry/portforward"
)

func observeCommands() (top, trace, ui *cobra.Command) {
	return observe.Commands("kubectl remora", &clusterTarget{})
}

// clusterTarget is the cluster and namespace that kubectl would use.
type clusterTarget struct {
	kubeconfig string
	overrides  clientcmd.ConfigOverrides
}

func (t *clusterTarget) Flags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&t.kubeconfig, "kubeconfig", "", "the kubeconfig `FILE` (default: as kubectl)")
	f.StringVar(&t.overrides.CurrentContext, "context", "", "the `NAME` of a context in it")
	f.StringVarP(&t.overrides.Context.Namespace, "namespace", "n", "", "the `NAMESPACE` (default: that of the context)")
}

func (t *clusterTarget) Open(ctx context.Context) (observe.Sidecars, string, error) {
	rules := clientcmd.NewDefaultClientConfigLoadingRules()
	rules.ExplicitPath = t.kubeconfig
	loader := clientcmd.NewNonInteractiveDeferredLoadingClientConfig(rules, &t.overrides)
	config, err := loader.ClientConfig()
	if err != nil {
		return nil, "", fmt.Errorf("%w; name a cluster with KUBECONFIG or --kubeconfig FILE", err)
	}
	namespace, _, err := loader.Namespace()
	if err != nil {
		return nil, "", err
	}
	s, err := portforward.New(config, namespace)
	if err == nil {
		_, err = s.Pods(ctx)
	}
	return s, namespace, err
}
