package settings

import (
	"fmt"
	"slices"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/webhook/spec"
)

const copyFiles = "copy the files to a new volume of the class"

// volume compares a Volume with its class. Package rules reports eviction without a bucket, and
// replicas for which there are too few nodes.
func (c *check) volume(o *v1alpha1.VolumeObject) {
	if o.DeletionTimestamp != nil || o.Status.Phase != v1alpha1.VolumeReady {
		return
	}
	class, known := c.VolumeClasses[o.Spec.Class]
	if !known {
		c.notApplied(o, "VolumeClass "+o.Spec.Class, "it does not exist or is invalid, so the volume's next pod may not start",
			"create or correct the class")
		return
	}
	if c.fixedAtCreation(o, class) {
		c.replicas(o, class)
		c.limits(o, class)
		c.bucket(o, class)
	}
	c.diskTags(o, class)
	c.otherClass(o)
	if class.CheckNamespace(o.Namespace) != nil {
		c.notApplied(o, ofClass(class.Name, "namespaces", class.Namespaces), "it restricts only new volumes",
			"add "+o.Namespace+" to the list, or give this Volume and its workload another class")
	}
	if c.Reclaim(o) == v1alpha1.ReclaimDelete && o.Status.Workload == "" {
		c.notApplied(o, "reclaim: Delete", "Remora cannot watch the kind of workload that created the volume",
			"set spec.reclaim of the Volume to Retain; the volume is kept until you delete it")
	}
}

// fixedAtCreation checks the engine and the encryption. It reports whether the volume and the class
// both use the replicated engine.
func (c *check) fixedAtCreation(o *v1alpha1.VolumeObject, class spec.Class) (replicated bool) {
	const fix = "revert the class, because the volume's next pod may not start; then copy the files to a volume of a new class"
	local := rules.EngineLocal(o)
	encrypted := o.Status.KeyID != ""
	switch {
	case local != (class.Engine == v1alpha1.EngineLocal):
		c.notApplied(o, ofClass(class.Name, "engine", class.Engine), "the volume was created with another engine", fix)
		return false
	case !local && encrypted != (class.Sealing == v1alpha1.SealingOn):
		c.notApplied(o, ofClass(class.Name, "sealing", class.Sealing), "the volume was created with the other value", fix)
	}
	return !local
}

// replicas warns of a volume that is less redundant than its class. More replicas are no risk, and
// usually intended.
func (c *check) replicas(o *v1alpha1.VolumeObject, class spec.Class) {
	has := max(o.Spec.Replicas, new(o.Volume()).DesiredReplicas())
	if has >= class.Replicas || o.Spec.ReadOnly {
		return
	}
	fix, patch := copyFiles, ""
	switch {
	case class.Witness:
		patch = `{"spec":{"replicas":2,"witness":true}}`
	case !o.Spec.Witness:
		patch = fmt.Sprintf(`{"spec":{"replicas":%d}}`, class.Replicas)
	}
	if patch != "" {
		fix = fmt.Sprintf("kubectl -n %s patch volumes.remora.dev %s --type=merge -p '%s'", o.Namespace, o.Name, patch)
	}
	c.notApplied(o, ofClass(class.Name, "replicas", class.Replicas),
		fmt.Sprintf("it applies only to new volumes, and this volume has %d", has), fix)
	if patch != "" {
		c.drifted(class.Name, fmt.Sprint("replicas: ", class.Replicas), patch)
	}
}

// otherClass warns of an annotated volume whose pod names another class than it has.
func (c *check) otherClass(o *v1alpha1.VolumeObject) {
	pod := c.Owner(o)
	if pod == nil || o.Spec.Claim != "" {
		return
	}
	named := pod.Annotations[spec.Volume{Name: o.Labels[spec.Domain+"/volume"]}.Setting(spec.AttrClass)]
	if class, known := c.VolumeClasses[named]; known && named != o.Spec.Class && slices.Contains(spec.ClassesOf(pod), named) &&
		class.CheckNamespace(o.Namespace) == nil {
		c.notApplied(o, "VolumeClass "+named+", which pod "+pod.Name+" names,", "the volume's snapshot schedule, retention and placement "+
			"follow its spec.class "+o.Spec.Class, "an administrator runs kubectl remora class apply "+named+" -n "+o.Namespace)
		c.drifted(named, "class: "+named, classPatch(named))
	}
}

func (c *check) limits(o *v1alpha1.VolumeObject, class spec.Class) {
	const fix = "lower the limit, or ask an administrator to raise the Helm value tenants."
	want := o.Spec.Limits.Or(class.Limits)
	has := want.Within(c.MaxLimits)
	if want.IOPS > has.IOPS {
		c.notApplied(o, fmt.Sprintf("limits.iops: %d", want.IOPS), fmt.Sprintf("the cluster allows at most %d", has.IOPS),
			fix+"maxIOPS")
	}
	if want.Bandwidth.BytesPerSecond() > has.Bandwidth.BytesPerSecond() {
		c.notApplied(o, "limits.bandwidth: "+string(want.Bandwidth), "the cluster allows at most "+string(has.Bandwidth),
			fix+"maxBandwidth")
	}
}

func (c *check) bucket(o *v1alpha1.VolumeObject, class spec.Class) {
	const cause, fix = "the class has no bucket", "add spec.bucket to the class, and restart the workload"
	if class.Bucket.URL != "" {
		return
	}
	if class.Ship > 0 {
		c.notApplied(o, ofClass(class.Name, "ship", class.Ship), cause, fix)
	}
	if class.KeepSnapshots > 0 {
		c.notApplied(o, ofClass(class.Name, "snapshots.keep", class.KeepSnapshots), cause, fix)
	}
	if class.Scheduled.Schedule != "" {
		c.notApplied(o, ofClass(class.Name, "snapshots.schedule", class.Scheduled.Schedule), cause, fix)
	}
}

func (c *check) diskTags(o *v1alpha1.VolumeObject, class spec.Class) {
	if len(class.DiskTags) == 0 {
		return
	}
	for _, m := range o.Status.Members {
		report := c.Nodes[m.Node].Report
		if report == nil || m.Lost || m.Witness {
			continue
		}
		if disk := report.DiskOf(m.Disk); disk.Path != "" && !disk.HasTags(class.DiskTags) {
			c.notApplied(o, ofClass(class.Name, "diskTags", class.DiskTags),
				fmt.Sprintf("the replica on node %s is still on the disk %s", m.Node, disk.Path),
				"tag that disk, move the replica (docs/operate/placement.md), or "+copyFiles)
		}
	}
}
