package main

import (
	"errors"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/node"
	"github.com/remora-storage/remora/webhook/spec"
)

// This file has the flags that limit tenants. The node plugin and the controller share some of them.

// sizeFlag is a limit in bytes, written as a quantity or as "none".
type sizeFlag struct{ bytes *int64 }

func (f sizeFlag) Type() string { return "SIZE" }

func (f sizeFlag) String() string {
	if *f.bytes == 0 {
		return "none"
	}
	return v1alpha1.FormatSize(*f.bytes)
}

func (f sizeFlag) Set(text string) (err error) {
	*f.bytes, err = node.ParseBudget(text)
	return err
}

func addBudgetFlags(c *cobra.Command, b *node.Budgets) {
	c.Flags().Var(sizeFlag{&b.Volumes}, "namespace-budget", "limit on the total size of a namespace's volumes, unless "+
		"it has the annotation "+v1alpha1.AnnotationBudget+"; the node plugin and the controller need the same value (docs/operate/tenants.md)")
	c.Flags().Var(sizeFlag{&b.MaxSize}, "max-volume-size", "limit on the size of a volume of any class; the node plugin "+
		"and the controller need the same value")
}

func addKeyServiceFlags(c *cobra.Command, k *node.KeyService) {
	f := c.Flags()
	f.StringVar(&k.Address, "key-service-address", "", "`URL` of an OpenBao or Vault server that wraps volume keys; "+
		"the node plugin and the controller need the same --key-service flags (docs/operate/security.md#key-service)")
	f.StringVar(&k.Namespace, "key-service-namespace", "", "the server's namespace that contains the key and the role, as `PATH`, "+
		"such as admin")
	f.StringVar(&k.Key, "key-service-key", "transit/remora", "transit key as `MOUNT/NAME`; none unwraps all volume keys")
	f.StringVar(&k.Role, "key-service-role", "", "log in with the pod's service account, under the role `MOUNT/NAME`, "+
		"such as kubernetes/remora")
	f.StringVar(&k.TokenFile, "key-service-token-file", "", "log in with the token in `FILE` instead")
	f.StringVar(&k.CAFile, "key-service-ca-file", "", "`FILE` with the CA certificates of the server (default: the public CAs)")
}

func addMaxLimitFlags(c *cobra.Command, l *v1alpha1.IOLimits) {
	explain := func(p *spec.Problem) error {
		if p == nil {
			return nil
		}
		return errors.New("allowed is " + p.Allowed + "; " + p.Fix)
	}
	c.Flags().Func("max-iops", "limit each volume, except with engine local, to `N` reads and changes per second, at least "+
		strconv.Itoa(v1alpha1.MinIOPS), func(text string) error {
		iops, bad := spec.ParseIOPS(text)
		l.IOPS = iops
		return explain(bad)
	})
	c.Flags().Func("max-bandwidth", "limit each volume, except with engine local, to `RATE` bytes per second, such as 250Mi",
		func(text string) error {
			rate, bad := spec.ParseBandwidth(text)
			l.Bandwidth = rate
			return explain(bad)
		})
}
