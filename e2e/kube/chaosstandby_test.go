//go:build kube

package kube

import (
	"math/rand/v2"
	"slices"
)

// standbyClass is the class of the workloads that can be demoted.
func (c *chaos) standbyClass() string { return c.name + "-standby" }

// switchOver demotes a claim and promotes it again, so that it continues from the bucket and a former replica.
func (c *chaos) switchOver(like *workload, _ *rand.Rand) {
	var w *workload
	if i := slices.IndexFunc(c.workloads, func(w *workload) bool { return w.standby && w.claim }); i >= 0 {
		w = c.workloads[i]
	} else {
		w = c.start(workloadKind{postgres: like.postgres, block: like.block, raw: like.raw, claim: true, standby: true, mount: localMount})
	}
	c.verify(w)
	c.await("the fence of "+w.name, func() bool {
		st := c.object(w.volume).Status
		return st.Standby.ActiveToken != "" && st.Source.Kind == ""
	})
	c.undeploy(w)
	c.standby(w, "demote")
	c.standby(w, "promote")
	c.mustApply(c.manifest(w))
	c.verify(w)
}

func (c *chaos) standby(w *workload, args ...string) {
	c.retry(args[0]+" "+w.name, func() error {
		_, err := c.remora(slices.Concat([]string{"standby"}, args, []string{w.volume, "--wait=20s"})...)
		return err
	})
}
