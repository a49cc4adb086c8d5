package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"

	"github.com/remora-storage/remora/e2e/cluster/binaries"
	"github.com/remora-storage/remora/hack/image"
)

// The strict variant has the restrictions that hardened and managed clusters have:
//
//  1. Pod Security enforces "restricted" wherever a namespace sets no level (podSecurity).
//  2. The control plane reaches only the ports of the kubelets and the webhook (restrictNode).
//  3. A registry requires credentials (startRegistry).
//  4. Each namespace gets a NetworkPolicy that denies all traffic (enforcePolicies).
//  5. A fourth node has the taint of a control plane.
const (
	taintedNode       node = 4
	controlPlaneTaint      = "node-role.kubernetes.io/control-plane"
)

const podSecurity = `apiVersion: apiserver.config.k8s.io/v1
kind: AdmissionConfiguration
plugins:
- name: PodSecurity
  configuration:
    apiVersion: pod-security.admission.config.k8s.io/v1
    kind: PodSecurityConfiguration
    defaults: {enforce: restricted, warn: restricted}
    exemptions: {namespaces: [kube-system]}
`

// restrictNode adds the firewall rules to a node's new network namespace.
func (c cluster) restrictNode(ctx context.Context, n node) error {
	in := "--net=/run/netns/" + n.netns()
	// Dropped packets make clients time out, as a cloud's firewall does.
	_, err := output(ctx, "nsenter", in, "nft", fmt.Sprintf(`table ip control-plane {
		chain in { type filter hook prerouting priority -150; ip saddr %s ct state new tcp dport != { 9443, 10250 } drop; }
	}`, c.net().Host))
	if err != nil {
		return err
	}
	// kube-network-policies decides about the packets in queue 100. Its own rules, which fill the
	// queue, need CONFIG_NFT_QUEUE. This rule also works on kernels without that option.
	return runEach(ctx, "nsenter", in+" iptables -A FORWARD -m conntrack --ctstate NEW -j NFQUEUE --queue-num 100")
}

const policyEngineImage = "remora.test/kube-network-policies:1"

const policyEngine = `apiVersion: v1
kind: ServiceAccount
metadata: {name: network-policies, namespace: kube-system}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: network-policies}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: cluster-admin}
subjects: [{kind: ServiceAccount, name: network-policies, namespace: kube-system}]
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: network-policies, namespace: kube-system}
spec:
  selector: {matchLabels: {app: network-policies}}
  template:
    metadata: {labels: {app: network-policies}}
    spec:
      serviceAccountName: network-policies
      hostNetwork: true
      tolerations: [{operator: Exists}]
      containers:
      - name: engine
        image: ` + policyEngineImage + `
        args: [--disable-nri, --nfqueue-id=100, "--metrics-bind-address=127.0.0.1:9080"]
        securityContext: {privileged: true}
`

// denyByDefault adds a policy to each namespace as it appears, as a policy controller would. Its
// arguments are kubectl and its flags.
const denyByDefault = `while :; do
	setpriv --pdeathsig KILL "$@" get namespaces --watch --output-watch-events --no-headers | while read -r event name _; do
		[ "$event" = ADDED ] && [ "${name#kube-}" = "$name" ] || continue
		echo 'apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: deny-all}
spec: {podSelector: {}, policyTypes: [Ingress, Egress]}' | "$@" -n "$name" apply --server-side -f -
	done
	sleep 1
done`

// enforcePolicies runs kube-network-policies on every node, and denies all traffic by default.
func (c cluster) enforcePolicies(ctx context.Context) error {
	program, err := binaries.PolicyEngine(ctx, os.Stderr)
	if err != nil {
		return err
	}
	archive, manifest := c.path("run", "network-policies.tar"), c.path("run", "network-policies.yaml")
	err = errors.Join(os.WriteFile(manifest, []byte(policyEngine), 0o644),
		image.WriteFile(archive, image.Image{Name: policyEngineImage, Platforms: []image.Platform{{
			Architecture: runtime.GOARCH,
			Files:        []image.File{{Path: "/engine", Mode: 0o755, From: program}},
			Entrypoint:   []string{"/engine"},
		}}}))
	if err != nil {
		return err
	}
	if err := c.load(ctx, []string{archive}); err != nil {
		return err
	}
	if _, err := c.kubectl(ctx, "apply", "-f", manifest); err != nil {
		return err
	}
	if _, err := c.kubectl(ctx, "-n", "kube-system", "rollout", "status", "daemonset/network-policies", "--timeout=5m"); err != nil {
		return err
	}
	// The watch ends with the API server, and the rest of the pipeline with the watch.
	return c.daemon("deny-by-default", "sh", "-c", denyByDefault, "deny-by-default", c.path("bin", "kubectl"), "--kubeconfig="+c.kubeconfig())
}
