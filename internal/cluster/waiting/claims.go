package waiting

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/finding"
	"github.com/remora-storage/remora/internal/shell"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/pvc"
	"github.com/remora-storage/remora/webhook"
	"github.com/remora-storage/remora/webhook/spec"
)

// annotationProvisioner is set by Kubernetes once a claim is due for provisioning.
const annotationProvisioner = "volume.kubernetes.io/storage-provisioner"

// claimsOf returns the claims of a pod that Remora serves or should provision.
func (d *diagnosis) claimsOf(pod *corev1.Pod) (all []*corev1.PersistentVolumeClaim) {
	for _, use := range pvc.Uses(pod) {
		if claim := d.claims[pod.Namespace+"/"+use.Claim]; claim != nil && d.isOurs(claim) {
			all = append(all, claim)
		}
	}
	return all
}

// isOurs reports whether a claim is Remora's. Only its name shows that a missing StorageClass was
// meant to be.
func (d *diagnosis) isOurs(claim *corev1.PersistentVolumeClaim) bool {
	class := pvc.Class(claim)
	switch {
	case claim.Spec.VolumeName != "":
		return d.pvs[claim.Spec.VolumeName] != nil
	case d.OtherStorageClasses[class]:
		return false
	}
	return d.ownClass[class] || claim.Annotations[annotationProvisioner] == pvc.Driver || strings.Contains(class, "remora")
}

func (d *diagnosis) unboundClaims(claims []*corev1.PersistentVolumeClaim) (first *cause) {
	for _, claim := range claims {
		if c := d.whyUnbound(claim); c != nil && first == nil {
			d.explained[claim] = true
			first = c.prefixed("claim %s is Pending: ", claim.Name)
		}
	}
	return first
}

// unusedClaims reports the Pending claims that no pod's finding has named. Some operators create
// their pod only after the claim is bound.
func (d *diagnosis) unusedClaims() {
	for _, claim := range d.Claims {
		if d.explained[claim] || !d.isOurs(claim) || d.age(claim.CreationTimestamp) < Grace {
			continue
		}
		if c := d.whyUnbound(claim).prefixed("is Pending: "); c != nil {
			c.level = finding.Warns
			d.report(about("claim", claim), c)
		}
	}
}

// whyUnbound explains a claim without a PersistentVolume. It returns nil for a claim that only waits
// for its first pod to be scheduled.
func (d *diagnosis) whyUnbound(claim *corev1.PersistentVolumeClaim) *cause {
	if claim.Spec.VolumeName != "" || claim.DeletionTimestamp != nil {
		return nil
	}
	if c := d.missingClassOf(claim); c != nil {
		return c
	}
	if e, warned := d.decided[claim.UID]; warned {
		return fromMessage(finding.Stops, e.Message, fixOf(e.Reason))
	}
	populated := claim.Spec.DataSourceRef != nil && claim.Spec.DataSource == nil && claim.Spec.DataSourceRef.Namespace == nil
	if claim.Annotations[annotationProvisioner] != pvc.Driver || populated {
		return nil
	}
	o := d.volumes[claim.Namespace+"/pvc-"+string(claim.UID)]
	if o != nil && volume.ActivityOf(o).Is(volume.WithSource) {
		return d.awaitedSource(claim, o)
	} else if c := d.noController(); c != nil {
		return c
	} else if o != nil && volume.ActivityOf(o).Is(volume.WithoutReplicas) {
		return d.standbyProblem(o)
	}
	// The controller's flags, such as the default budget, show only in its events.
	if c := fromEvent(d.newest(claim, controllerEventLifetime, fromRemora)); c != nil && o == nil {
		return c
	}
	if d.age(claim.CreationTimestamp) < UnknownAfter {
		return nil
	}
	return warns(fmt.Sprintf("read its events: kubectl -n %s describe pvc %s; and %s", claim.Namespace, claim.Name,
		d.controllerLog(string(claim.UID))), "the controller has not provisioned it, and no cause is recorded")
}

func (d *diagnosis) missingClassOf(claim *corev1.PersistentVolumeClaim) *cause {
	name := pvc.Class(claim)
	for _, sc := range d.StorageClasses {
		if sc.Name == name {
			return d.unusableClass(cmp.Or(sc.Parameters[spec.AttrClass], d.DefaultClass))
		}
	}
	return stops("create it with the provisioner "+pvc.Driver+", or recreate the claim with another storageClassName",
		"StorageClass %s does not exist", name)
}

// unusableClass explains a VolumeClass that is missing or invalid.
func (d *diagnosis) unusableClass(name string) *cause {
	if _, known := d.VolumeClasses[name]; known {
		return nil
	}
	if problem := d.InvalidClasses[name]; problem != nil {
		return fromMessage(finding.Stops, fmt.Sprintf("VolumeClass %s is invalid: %v", name, problem),
			"kubectl edit volumeclass "+name)
	}
	return stops("create the VolumeClass "+shell.Word(name)+"; if it has existed before, with its earlier engine, sealing and bucket",
		"VolumeClass %s does not exist", name)
}

// missingClasses reports each class that existing Volumes name and that is unusable. Their pods keep
// running, so nothing else shows the problem before the next pod starts.
func (d *diagnosis) missingClasses() {
	var names []string
	users := map[string][]*v1alpha1.VolumeObject{}
	for _, o := range d.Volumes {
		if _, known := d.VolumeClasses[o.Spec.Class]; !known && o.DeletionTimestamp == nil {
			names = append(names, o.Spec.Class)
			users[o.Spec.Class] = append(users[o.Spec.Class], o)
		}
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		c := d.unusableClass(name).prefixed("the next pods of %d volume(s), such as %s, may not start: ",
			len(users[name]), nameOf(users[name][0]))
		c.level = finding.Warns
		d.report("class "+name, c)
	}
}

// newVolumes explains why the node plugin would not create a pod's annotated volumes.
func (d *diagnosis) newVolumes(pod *corev1.Pod) *cause {
	if len(d.owned[pod.UID]) > 0 || len(webhook.VolumesOf(pod.Annotations)) == 0 || spec.Generated(pod) {
		return nil
	}
	for _, v := range spec.InjectedVolumes(pod) {
		if d.volumes[pod.Namespace+"/"+v.Name+"-"+pod.Name] != nil {
			continue
		}
		if c := d.unusableClass(v.Class); c != nil {
			return c
		}
		class := d.VolumeClasses[v.Class]
		if err := class.CheckNamespace(pod.Namespace); err != nil {
			return fromMessage(finding.Stops, fmt.Sprintf("volume %s: %v", v.Name, err),
				"use another class, or add "+pod.Namespace+" to spec.namespaces of the VolumeClass")
		}
	}
	return nil
}
