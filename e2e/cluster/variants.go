package main

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"

	"github.com/remora-storage/remora/e2e/cluster/variant"
)

// withFlags returns the cluster that the flags of `cluster up` describe. Without flags, an existing
// cluster keeps its variant.
func (c cluster) withFlags(args []string) (cluster, error) {
	if len(args) == 0 {
		return c, nil
	}
	var v variant.Variant
	flags := flag.NewFlagSet("cluster up", flag.ContinueOnError)
	flags.BoolVar(&v.Strict, "strict", false, "add the restrictions of a hardened cluster")
	flags.BoolVar(&v.IPv6, "ipv6", false, "use only IPv6 addresses")
	flags.StringVar(&v.Kubernetes, "kubernetes", "", "run the server and node binaries in this `directory`")
	if err := flags.Parse(args); err != nil {
		return c, err
	}
	_, missing := os.Stat(c.path("pki"))
	switch {
	case flags.NArg() > 0:
		return c, fmt.Errorf("unexpected argument %q; allowed: --strict, --ipv6 and --kubernetes=DIRECTORY", flags.Arg(0))
	case c.second:
		return c, errors.New("the second cluster takes no flags; it follows the first")
	case v.Strict && v.IPv6:
		return c, errors.New("--strict and --ipv6 cannot be combined; fix: choose one")
	case missing == nil && v != c.variant:
		return c, fmt.Errorf("the cluster exists as another variant, %+v; fix: run `cluster down` first", c.variant)
	}
	c.variant = v
	for _, name := range []string{"kube-apiserver", "kube-controller-manager", "kube-scheduler", "kubelet", "kube-proxy"} {
		if _, err := os.Stat(c.program(name)); v.Kubernetes != "" && (err != nil || !filepath.IsAbs(v.Kubernetes)) {
			return c, fmt.Errorf("--kubernetes=%s: want the absolute path of a directory that contains %s", v.Kubernetes, name)
		}
	}
	return c, nil
}

func (c cluster) net() variant.Network { return c.variant.Network() }

// program returns the path of a Kubernetes component. etcd and kubectl are the same in all variants.
func (c cluster) program(name string) string {
	if c.variant.Kubernetes != "" {
		return filepath.Join(c.variant.Kubernetes, name)
	}
	return c.path("bin", name)
}

// nodeEnvironment returns the variables with which node-init.sh starts a node of the variant.
func (c cluster) nodeEnvironment(n node) []string {
	env := []string{"KUBELET=" + c.program("kubelet"), "KUBE_PROXY=" + c.program("kube-proxy"), "POD_RANGE=" + c.net().Pods,
		"DNS=" + c.net().FirstService + "0", "DEFAULT_ROUTE=0.0.0.0/0", "PROXY_MODE=nftables", "TAINTS="}
	if c.variant.IPv6 {
		env = append(env, "DEFAULT_ROUTE=::/0")
	}
	if c.variant.Kubernetes != "" {
		env = append(env, "PROXY_MODE=iptables") // the nftables mode is off by default before 1.31
	}
	if c.variant.Strict && n == taintedNode {
		env = append(env, "TAINTS={key: "+controlPlaneTaint+", effect: NoSchedule}")
	}
	return env
}

// addressArgs returns the arguments of `ip addr add` for an address on the bridge.
func (c cluster) addressArgs(address, device string) string {
	args := address + c.net().PrefixLength + " dev " + device
	if c.variant.IPv6 {
		args += " nodad" // or nothing could bind the address for two seconds
	}
	return args
}
