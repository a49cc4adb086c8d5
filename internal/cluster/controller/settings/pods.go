package settings

import (
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume/health"
	"github.com/remora-storage/remora/volume/pvc"
	"github.com/remora-storage/remora/webhook"
	"github.com/remora-storage/remora/webhook/spec"
)

const (
	replacePod = "recreate the pod, or run kubectl rollout restart on its workload"
	ownSidecar = "the pod's sidecar"
)

// unservedPod warns of a pod that writes to its placeholder volumes, usually emptyDirs.
func (c *check) unservedPod(pod *corev1.Pod) {
	const fix = "save what the pod has written (kubectl cp), because the volumes start empty, and " + replacePod
	switch namespace := c.Namespaces[pod.Namespace]; {
	case namespace == nil:
	case namespace.Labels[spec.Domain+"/injection"] == "enabled":
		c.warn(pod, "NotInjected", "the annotation %s is not in effect, so Remora does not store the pod's data: the pod "+
			"is older than the annotation, the namespace's label or the webhook; fix: %s", spec.KeyVolumes, fix)
	default:
		c.warn(pod, "NotOptedIn", "the annotation %s is not in effect, so Remora does not store the pod's data: the "+
			"namespace has not opted in; fix: kubectl label namespace %s %s/injection=enabled, %s",
			spec.KeyVolumes, pod.Namespace, spec.Domain, fix)
	}
}

// pod compares an injected pod with the pod that its annotations, claims and classes would yield now.
func (c *check) pod(pod *corev1.Pod) {
	if pod.DeletionTimestamp != nil {
		return
	}
	classes := c.annotatedVolumes(pod)
	for _, use := range pvc.Uses(pod) {
		key := pod.Namespace + "/" + use.Claim
		if o := c.Bound[key]; o != nil {
			c.claimedVolume(pod, o, c.claims[key])
			classes = append(classes, o.Spec.Class)
		}
	}
	c.resources(pod, classes)
}

// annotatedVolumes checks the volumes that a pod's annotations request, and returns their classes.
func (c *check) annotatedVolumes(pod *corev1.Pod) (classes []string) {
	injected := spec.InjectedVolumes(pod)
	// A default class that was defined later is meant for new volumes.
	defaultClass := c.DefaultClass
	for _, has := range injected {
		classes = append(classes, has.Class)
		if pod.Annotations[has.Setting(spec.AttrClass)] == "" {
			defaultClass = has.Class
		}
	}
	requested, problems := spec.Parse(pod.Annotations, c.VolumeClasses, defaultClass)
	if len(problems) > 0 {
		c.warn(pod, ReasonNotApplied, "the pod keeps its settings, but a new pod with the same annotations would be "+
			"rejected: %v", problems[0])
		return classes
	}
	for _, want := range requested.Volumes {
		if !slices.Contains(webhook.VolumesOf(pod.Annotations), want.Name) {
			c.editedAnnotation(pod, spec.KeyVolumes)
		}
	}
	for _, has := range injected {
		if want, found := requested.Find(has.Name); found {
			c.annotatedVolume(pod, has, want)
		}
	}
	return classes
}

func (c *check) annotatedVolume(pod *corev1.Pod, has, want spec.Volume) {
	size := want.Setting(spec.AttrSize)
	if pod.Annotations[size] != "" && has.Size != want.Size {
		c.editedAnnotation(pod, size)
	}
	if has.Class != want.Class {
		c.editedAnnotation(pod, want.Setting(spec.AttrClass))
		return
	}
	if has.FSType != want.FSType {
		c.notApplied(pod, "the mode or file system of volume "+want.Name, "both are fixed once a volume has data",
			"revert the annotations, or copy the files to a new volume")
		return
	}
	if has.Bucket.From != want.Bucket.From && want.Bucket.From != "" {
		c.notApplied(pod, "the annotation "+want.Setting(spec.AttrFrom), "it applies only when a volume is created",
			"restore into a new volume, or remove the annotation")
	}
	settings := has.Settings()
	if setsDirectIO(want) && !setsDirectIO(has) { // the sidecar has chosen, and earlier releases chose serial
		for _, o := range c.Volumes {
			if o.Status.OwnerUID == string(pod.UID) && o.Spec.Class == has.Class && o.Status.FSType == "" && c.Settings(o) != nil {
				settings.ConcurrentDirectIO = c.Settings(o).ConcurrentDirectIO
			}
		}
	}
	c.compare(pod, ownSidecar, "volume "+want.Name, settings, want)
}

func setsDirectIO(v spec.Volume) bool {
	return v.FSType == "" && (v.ConcurrentDirectIO || v.SerialDirectIO)
}

func (c *check) editedAnnotation(pod *corev1.Pod, key string) {
	c.notApplied(pod, fmt.Sprintf("the annotation %s: %s", key, spec.Quote(pod.Annotations[key])),
		"it was changed after the pod was created", "change it in the workload's pod template, or recreate the pod")
}

// claimedVolume checks the volume of a claim. Its settings are not in the pod's spec, because the
// sidecar receives them from the node plugin.
func (c *check) claimedVolume(pod *corev1.Pod, o *v1alpha1.VolumeObject, claim *corev1.PersistentVolumeClaim) {
	has := c.Settings(o)
	class, known := c.VolumeClasses[o.Spec.Class]
	if has == nil || !known || !slices.Contains(c.Users(o), pod) {
		return
	}
	class.MinSize, class.MaxSize = spec.MinSize, spec.MaxSize // the bounds applied when the size was set
	want, problems := spec.SettingsOf(o, claim.Annotations).Volume(claim.Name, spec.Classes{class.Name: class}, class.Name)
	if len(problems) == 0 { // otherwise the claim gets the event
		server := ownSidecar
		if o.KeeperOwned() {
			server = "a keeper"
		}
		c.compare(pod, server, "claim "+claim.Name, *has, want)
	}
}

// compare warns of each setting in which a served volume differs from the wanted one. server
// names the process that serves the volume.
func (c *check) compare(pod *corev1.Pod, server, volume string, has health.Settings, wanted spec.Volume) {
	want := wanted.Settings()
	differs := func(field string, value, inEffect any) {
		c.notApplied(pod, ofClass(wanted.Class, field, value),
			fmt.Sprintf("%s opened %s with %s: %v", server, volume, field, inEffect), replacePod)
		c.drifted(wanted.Class, fmt.Sprintf("%s: %v", field, value), "")
	}
	if has.SyncWrites != want.SyncWrites {
		differs("durability", want.Durability(), has.Durability())
	}
	if has.PeerReads() != want.PeerReads() {
		differs("peerReads", want.PeerReads(), has.PeerReads())
	}
	if has.PipelineWrites != want.PipelineWrites {
		differs("remoteWrites", want.RemoteWrites(), has.RemoteWrites())
	}
	if has.Locality != "" && has.Locality != want.Locality && server == ownSidecar { // a keeper's pods are remote anyway
		differs("locality", want.Locality, has.Locality)
	}
	if has.ConcurrentDirectIO != want.ConcurrentDirectIO && setsDirectIO(wanted) {
		// A guest inherits the FUSE connection, so a rolling update would keep the old mode.
		c.notApplied(pod, ofClass(wanted.Class, "directIO", want.DirectIO()),
			fmt.Sprintf("%s was mounted with directIO: %s", volume, has.DirectIO()),
			"stop all pods that use the volume, and start them again")
	}
	if has.Standby != want.Standby || has.Lease != want.Lease {
		differs("standby", spec.Standby{Enabled: want.Standby, Lease: want.Lease}, spec.Standby{Enabled: has.Standby, Lease: has.Lease})
	}
	if has.Ship != want.Ship {
		differs("ship", want.Ship, has.Ship)
	} else if has.ShipKeep != want.ShipKeep {
		differs("shipKeep", want.ShipKeep, has.ShipKeep)
	}
	if want.Bucket && !has.Bucket {
		c.notApplied(pod, "the bucket of VolumeClass "+wanted.Class,
			"the pod's sidecar opened "+volume+" without a bucket, so it cannot store snapshots or evict data", replacePod)
		c.drifted(wanted.Class, "bucket", "")
	}
	if has.Trace != want.Trace {
		c.notApplied(pod, "the trace setting of "+volume,
			"the annotation or VolumeClass "+wanted.Class+" changed after the pod was created", replacePod)
		c.drifted(wanted.Class, "trace", "")
	}
}

// resources warns if the sidecar has less than its classes request, or another limit than they set.
// Larger requests are normal in a Guaranteed pod and with a LimitRange.
func (c *check) resources(pod *corev1.Pod, classes []string) {
	sidecar := spec.SidecarOf(pod)
	if sidecar == nil || pod.Spec.Resources != nil { // the sidecar shares pod-level resources
		return
	}
	var volumes []spec.Provisioned
	for _, class := range classes {
		volumes = append(volumes, spec.Provisioned{Class: class})
	}
	want := spec.Spec{}.WithProvisioned(volumes, c.VolumeClasses).Resources()
	for _, name := range []corev1.ResourceName{corev1.ResourceCPU, corev1.ResourceMemory} {
		request := want.Requests[name]
		limit, limited := want.Limits[name]
		if request.Cmp(sidecar.Resources.Requests[name]) > 0 || limited && !limit.Equal(sidecar.Resources.Limits[name]) {
			c.notApplied(pod, fmt.Sprintf("the %s setting in sidecar.resources of the pod's VolumeClass", name),
				"the pod is older than that setting or than its claim", replacePod)
			if i := slices.IndexFunc(classes, func(class string) bool {
				own := c.VolumeClasses[class].Resources
				return own.Requests.Name(name, "").Equal(request) || limited && own.Limits.Name(name, "").Equal(limit)
			}); i >= 0 {
				c.drifted(classes[i], "sidecar.resources", "")
			}
		}
	}
}
