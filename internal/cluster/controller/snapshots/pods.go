package snapshots

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"go.opentelemetry.io/otel/trace"
	appsv1 "k8s.io/api/apps/v1"
	authorizationv1 "k8s.io/api/authorization/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/remotecommand"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/readbudget"
	"github.com/remora-storage/remora/internal/snapshotapi"
	"github.com/remora-storage/remora/tiering/group"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/volume/pvc"
	"github.com/remora-storage/remora/webhook/spec"
)

// pods holds a namespace's pods as they were when a Snapshot began. It implements group.Runtime.
type pods struct {
	*runner
	namespace string
	classes   map[string]v1alpha1.VolumeClassSpec
	byName    map[string]*corev1.Pod
	volumes   []*v1alpha1.VolumeObject
	bound     map[string]*v1alpha1.VolumeObject // see rules.State.Bound
	replicas  map[string]replicaAddress         // by the name of the member; empty unless the Snapshot names claims
	idle      []*v1alpha1.VolumeObject          // those of the claims that no pod uses
}

// transientError is an error that may resolve itself when pods start.
type transientError struct{ error }

func notRunning(format string, args ...any) error {
	return transientError{fmt.Errorf("all pods of a snapshot must be running: "+format, args...)}
}

func (r *runner) podsOf(namespace string) *pods {
	s := r.State()
	p := &pods{runner: r, namespace: namespace, classes: s.Classes, bound: s.Bound, byName: map[string]*corev1.Pod{},
		replicas: map[string]replicaAddress{}}
	for _, pod := range s.Pods {
		if pod.Namespace == namespace {
			p.byName[pod.Name] = pod
		}
	}
	for _, o := range s.Volumes {
		if o.Namespace == namespace {
			p.volumes = append(p.volumes, o)
		}
	}
	return p
}

// describe converts a pod for package group. A volume that the pod has not mounted yet has no ID.
func (p *pods) describe(pod *corev1.Pod) group.Pod {
	d := group.Pod{Name: pod.Name, Labels: pod.Labels}
	for _, c := range pod.Spec.Containers {
		d.Containers = append(d.Containers, c.Name)
	}
	uses := spec.BucketUsesOf(pod)
	for name := range strings.FieldsSeq(strings.ReplaceAll(pod.Annotations[spec.KeyVolumes], ",", " ")) {
		v := group.Volume{InPod: name}
		v.Name, v.RecoveryKey = v.InPod+"-"+pod.Name, p.classes[uses[v.InPod].Class].Bucket.RecoveryKey
		for _, o := range p.volumes {
			if o.Status.OwnerUID == string(pod.UID) && o.Status.Phase == v1alpha1.VolumeReady &&
				(o.Labels[spec.Domain+"/volume"] == v.InPod || o.Name == v.Name) {
				v.Volume = inventory.Volume{Name: o.Name, ID: pack.Volume(o.ID()), KeyID: o.Status.KeyID}
			}
		}
		d.Volumes = append(d.Volumes, v)
	}
	for _, use := range pvc.Uses(pod) {
		o := p.bound[pod.Namespace+"/"+use.Claim]
		if o == nil || o.Spec.ReadOnly || o.Status.OwnerUID != string(pod.UID) && p.hasOwner(o) {
			continue // a same-node claim is part of its owner's pod
		}
		v := group.Volume{InPod: use.Volume, RecoveryKey: p.classes[o.Spec.Class].Bucket.RecoveryKey, Shared: o.Shared()}
		if v.Name = use.Claim; (o.Status.OwnerUID == string(pod.UID) || v.Shared) && o.Status.Phase == v1alpha1.VolumeReady {
			v.ID, v.KeyID = pack.Volume(o.ID()), o.Status.KeyID
		}
		d.Volumes = append(d.Volumes, v)
	}
	return d
}

func (p *pods) hasOwner(o *v1alpha1.VolumeObject) bool {
	owner := p.byName[o.Status.OwnerPod]
	return owner != nil && string(owner.UID) == o.Status.OwnerUID
}

// classOf returns the class that names the bucket of a pod's volume, or "".
func (p *pods) classOf(pod *corev1.Pod, v group.Volume) string {
	if use, annotated := spec.BucketUsesOf(pod)[v.InPod]; annotated {
		return use.Class
	}
	for _, use := range pvc.Uses(pod) {
		if o := p.bound[pod.Namespace+"/"+use.Claim]; o != nil && use.Volume == v.InPod {
			return o.Spec.Class
		}
	}
	return ""
}

// ownerOf returns the current or last owner pod of a member's volume. The result lists only that
// volume.
func (p *pods) ownerOf(m inventory.Member, class string) (d group.Pod) {
	v := group.Volume{Name: m.Volume, ID: m.ID}
	for _, o := range p.volumes {
		if o.ID() == string(m.ID) {
			v.KeyID, d.Name = o.Status.KeyID, o.Status.OwnerPod
		}
	}
	if pod := p.byName[d.Name]; pod != nil {
		d = p.describe(pod)
	}
	if i := slices.IndexFunc(d.Volumes, func(own group.Volume) bool { return own.ID == m.ID }); i >= 0 {
		v = d.Volumes[i]
		v.Name = m.Volume
	}
	// The pod may have been replaced by one whose class has no bucket.
	v.RecoveryKey = cmp.Or(v.RecoveryKey, p.classes[class].Bucket.RecoveryKey)
	d.Volumes = []group.Volume{v}
	return d
}

// choose returns the pods and volumes that a Snapshot selects, and a class that names their bucket.
func (p *pods) choose(ctx context.Context, s v1alpha1.SnapshotSpec) (chosen []group.Pod, class string, err error) {
	if len(s.AllClaims()) > 0 {
		return p.chooseClaims(ctx, s)
	}
	var waiting []*corev1.Pod
	for _, name := range slices.Sorted(maps.Keys(p.byName)) {
		if pod := p.byName[name]; wholeNamespace(s) && pod.Status.Phase != corev1.PodRunning {
			waiting = append(waiting, pod)
		} else if d := p.describe(pod); len(d.Volumes) > 0 {
			chosen = append(chosen, d)
		}
	}
	if len(chosen) == 0 && len(waiting) > 0 {
		return nil, "", notRunning("pod %s is not running", waiting[0].Name)
	}
	if chosen, err = group.Select(s, chosen); err != nil {
		return nil, "", transientError{err}
	}
	for _, d := range chosen {
		pod := p.byName[d.Name]
		// A further client of a shared volume lists no volume, but runs the hooks.
		if len(d.Volumes) == 0 && hasHooks(s) && (pod.Status.Phase != corev1.PodRunning || pod.DeletionTimestamp != nil) {
			return nil, "", notRunning("pod %s is not running", pod.Name)
		}
		for _, v := range d.Volumes {
			own := p.classOf(pod, v)
			switch class = cmp.Or(class, own); {
			case p.classes[own].Bucket.URL == "":
				return nil, "", fmt.Errorf("volume %s has no bucket: give its class a spec.bucket and then restart "+
					"pod %s, or name the other volumes in spec.volumes", v.Name, pod.Name)
			case p.classes[own].Bucket.URL != p.classes[class].Bucket.URL:
				return nil, "", fmt.Errorf("classes %s and %s use different buckets, but all volumes of a snapshot "+
					"must use the same bucket", class, own)
			case v.ID == "" || pod.Status.Phase != corev1.PodRunning || pod.DeletionTimestamp != nil:
				return nil, "", notRunning("pod %s is not running", pod.Name)
			}
		}
	}
	if chosen, err = p.addWaiting(ctx, s, chosen, append(waiting, p.selectedGuests(s)...), class); err != nil {
		return nil, "", err
	}
	return chosen, class, p.checkWorkloads(ctx, s)
}

// selectedGuests returns the running pods that a valid spec selects with all of their volumes, and that use a
// same-node claim of another pod. The spec need not select that pod.
func (p *pods) selectedGuests(s v1alpha1.SnapshotSpec) (guests []*corev1.Pod) {
	selector, _ := metav1.LabelSelectorAsSelector(cmp.Or(s.Selector, &metav1.LabelSelector{}))
	for _, name := range slices.Sorted(maps.Keys(p.byName)) {
		pod := p.byName[name]
		ownedByOther := func(use pvc.Use) bool {
			o := p.bound[pod.Namespace+"/"+use.Claim]
			return o != nil && o.Status.OwnerUID != string(pod.UID) && p.hasOwner(o)
		}
		if len(s.Volumes) == 0 && pod.Status.Phase == corev1.PodRunning && selector.Matches(labels.Set(pod.Labels)) &&
			slices.ContainsFunc(pvc.Uses(pod), ownedByOther) {
			guests = append(guests, pod)
		}
	}
	return guests
}

// checkWorkloads fails if a selected workload has fewer pods than it wants, so that a snapshot
// taken while a pod is being recreated does not appear complete.
func (p *pods) checkWorkloads(ctx context.Context, s v1alpha1.SnapshotSpec) error {
	selector, err := metav1.LabelSelectorAsSelector(cmp.Or(s.Selector, &metav1.LabelSelector{}))
	if err != nil {
		return err
	}
	have, incomplete := map[string]map[string]bool{}, map[string]bool{}
	for _, o := range p.volumes {
		workload := o.Status.Workload
		if pod := p.byName[o.Status.OwnerPod]; pod != nil {
			// The Volume of a claim records no workload, so a missing pod shows only in the count.
			if by := metav1.GetControllerOf(pod); o.Spec.Claim != "" && by != nil && by.APIVersion == "apps/v1" {
				workload = by.Kind + "/" + by.Name
				incomplete[workload] = incomplete[workload] || len(s.Volumes) == 0 ||
					slices.ContainsFunc(p.describe(pod).Volumes, func(v group.Volume) bool { return slices.Contains(s.Volumes, v.InPod) })
			}
			if have[workload] == nil {
				have[workload] = map[string]bool{}
			}
			have[workload][pod.Name] = true
		} else if len(s.Volumes) == 0 || slices.Contains(s.Volumes, o.Labels[spec.Domain+"/volume"]) {
			incomplete[workload] = true // a pod is missing, or the workload was scaled down
		}
	}
	for _, pod := range p.byName { // also count the pods that have never started, and so own no volume
		if by := metav1.GetControllerOf(pod); wholeNamespace(s) && by != nil && have[by.Kind+"/"+by.Name] != nil {
			have[by.Kind+"/"+by.Name][pod.Name] = true
		}
	}
	maps.DeleteFunc(incomplete, func(_ string, check bool) bool { return !check })
	for _, workload := range slices.Sorted(maps.Keys(incomplete)) {
		want, template, err := p.readWorkload(ctx, workload)
		if client.IgnoreNotFound(err) != nil {
			return notRunning("%w", err)
		} else if want != nil && len(have[workload]) < int(*want) && selector.Matches(template) {
			return notRunning("%s has %d of %d pods", workload, len(have[workload]), *want)
		}
	}
	return nil
}

// readWorkload returns a workload's desired number of pods and their labels. The number is nil for
// kinds that have none.
func (p *pods) readWorkload(ctx context.Context, workload string) (*int32, labels.Set, error) {
	kind, name, _ := strings.Cut(workload, "/")
	switch key := (client.ObjectKey{Namespace: p.namespace, Name: name}); kind {
	case "StatefulSet":
		var o appsv1.StatefulSet
		err := p.Live.Get(ctx, key, &o)
		return o.Spec.Replicas, o.Spec.Template.Labels, err
	case "Deployment":
		var o appsv1.Deployment
		err := p.Live.Get(ctx, key, &o)
		return o.Spec.Replicas, o.Spec.Template.Labels, err
	}
	return nil, nil, nil
}

// Call sends a request to the sidecar of the pod that currently has the name, because a replacement
// pod on the same node continues an upload.
func (p *pods) Call(ctx context.Context, name string, r snapshotapi.Request) (snapshotapi.Reply, error) {
	readbudget.Release(ctx) // an upload can take hours
	replica := p.replicas[r.Volume]
	node, query := replica.node, url.Values{"tenant": {p.namespace}, "volume": {replica.volume}}
	if node != "" {
		r.Volume = replica.volume
		p.keepServed(ctx, replica.volume)
	} else if o := p.keeperOwned(r.Volume); o != nil {
		node, r.Volume = o.Status.OwnerNode, o.Name
		query.Set("volume", o.Name)
	} else if pod := p.podsOf(p.namespace).byName[name]; pod != nil {
		node, query = pod.Spec.NodeName, url.Values{"pod": {string(pod.UID)}}
	} else {
		return snapshotapi.Reply{}, errors.New("the pod no longer exists")
	}
	if r.Op == snapshotapi.Status { // polling would bury the other spans
		ctx = trace.ContextWithSpanContext(ctx, trace.SpanContext{})
	}
	return p.Access.Sidecar(ctx, node, p.namespace, query, r)
}

// Exec runs a command in a container, like kubectl exec. The namespace must have granted the
// controller that permission.
func (p *pods) Exec(ctx context.Context, pod, container string, command []string, output io.Writer) error {
	server, _, err := rest.DefaultServerUrlFor(p.REST)
	if err != nil {
		return err
	}
	u := server.JoinPath("/api/v1/namespaces", p.namespace, "pods", pod, "exec")
	u.RawQuery = url.Values{"container": {container}, "command": command, "stdout": {"1"}, "stderr": {"1"}}.Encode()
	executor, err := remotecommand.NewWebSocketExecutor(p.REST, http.MethodGet, u.String())
	if err == nil {
		err = executor.StreamWithContext(ctx, remotecommand.StreamOptions{Stdout: output, Stderr: output})
	}
	if err != nil && ctx.Err() == nil && p.mayNotExec(ctx) {
		err = fmt.Errorf("hooks are not enabled in this namespace; fix: kubectl create rolebinding remora-hooks -n %s "+
			"--clusterrole=remora-hooks --serviceaccount=%s:remora-controller", p.namespace, p.Access.Namespace)
	}
	return err
}

func (p *pods) mayNotExec(ctx context.Context) bool {
	review := &authorizationv1.SelfSubjectAccessReview{}
	review.Spec.ResourceAttributes = &authorizationv1.ResourceAttributes{
		Namespace: p.namespace, Verb: "create", Resource: "pods", Subresource: "exec"}
	return p.Live.Create(ctx, review) == nil && !review.Status.Allowed
}

// Undisturbed returns an error if a container of the pod has exited or restarted since the Snapshot
// began. It relies on the pod status that the kubelet has reported.
func (p *pods) Undisturbed(ctx context.Context, name string) error {
	var now corev1.Pod
	was := p.byName[name]
	if err := p.Live.Get(ctx, client.ObjectKeyFromObject(was), &now); err != nil {
		return err
	}
	same := func(a, b corev1.ContainerStatus) bool {
		return a.ContainerID == b.ContainerID && (a.State.Running == nil) == (b.State.Running == nil)
	}
	if now.UID != was.UID || !slices.EqualFunc(now.Status.ContainerStatuses, was.Status.ContainerStatuses, same) {
		return fmt.Errorf("a container of pod %s has exited or restarted since the hooks began", name)
	}
	return nil
}

// keeperOwned returns the Volume of a claim, or else the annotated Volume of that name, if a keeper owns it.
func (p *pods) keeperOwned(name string) *v1alpha1.VolumeObject {
	o := p.bound[p.namespace+"/"+name]
	for _, annotated := range p.volumes {
		if o == nil && annotated.Name == name {
			o = annotated
		}
	}
	if o == nil || !o.KeeperOwned() {
		return nil
	}
	return o
}
