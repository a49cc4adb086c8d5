package waiting

import (
	"cmp"
	"fmt"

	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/finding"
	"github.com/remora-storage/remora/volume/health"
	"github.com/remora-storage/remora/volume/pvc"
)

// awaitedSource explains a claim whose Volume does not have the data of its dataSource yet.
func (d *diagnosis) awaitedSource(claim *corev1.PersistentVolumeClaim, o *v1alpha1.VolumeObject) *cause {
	source := o.Status.Source
	resolved := source.ID != "" || source.Volume != "" || source.Class != ""
	if err := pvc.CheckSource(source.Kind, source.Namespace, d.Namespaces[source.Namespace], claim.Namespace); err != nil && source.ID == "" {
		return fromMessage(finding.Stops, fmt.Sprintf("dataSource %v: %v", source, err),
			"get a grant from the source's namespace (docs/backup/restore-and-clone.md), or use another dataSource")
	}
	if source.Kind == v1alpha1.SourceClaim && !resolved && d.Bound[source.Namespace+"/"+source.Name] == nil {
		return stops("create the source claim and let a pod bind it, or recreate this claim with another dataSource",
			"its dataSource %v does not exist, is not bound, or belongs to another driver", source)
	}
	if c := cmp.Or(d.noController(), d.noQuorum(o, "")); c != nil { // a clone waits for a replica on its pod's node
		return c
	}
	// Progress does not withdraw an earlier failure, but most failures precede the resolution.
	lifetime := controllerEventLifetime
	if resolved {
		lifetime = nodeEventLifetime
	}
	failure := cmp.Or(d.newest(o, nodeEventLifetime, oneOf("CloneFailed")),
		d.newest(claim, lifetime, oneOf("ProvisioningFailed")))
	if failure != nil {
		return fromEvent(failure)
	}
	if from := d.Bound[source.Namespace+"/"+source.Name]; from != nil && source.Kind == v1alpha1.SourceClaim {
		failure := cmp.Or(d.newest(from, nodeEventLifetime, oneOf(health.ReasonRestoreFailed)),
			d.newest(d.BoundClaims[source.Namespace+"/"+source.Name], controllerEventLifetime, oneOf("PinFailed")))
		if failure != nil && from.Status.Phase == v1alpha1.VolumePending {
			return fromEvent(failure).prefixed("its dataSource %v has no data yet: ", source)
		} else if download, _ := d.Download(from); download != nil {
			return warns(fmt.Sprintf("wait; to follow the progress: kubectl remora status -n %s %s", source.Namespace, source.Name),
				"its dataSource %v is itself still %v", source, download)
		}
	}
	return warns(fmt.Sprintf("wait; to follow the progress: kubectl -n %s describe pvc %s", claim.Namespace, claim.Name),
		"the data of its dataSource %v is still being copied", source)
}
