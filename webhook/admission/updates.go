package admission

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"reflect"
	"slices"
	"strconv"
	"strings"

	admissionv1 "k8s.io/api/admission/v1"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/webhook/admission"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume/pvc"
	"github.com/remora-storage/remora/webhook"
	"github.com/remora-storage/remora/webhook/spec"
)

// updates checks changes of VolumeClasses, Volumes and replaced claims against the Volumes that
// exist. It refuses a change that would be ignored or would stop pods, and warns of a change that
// takes effect later or only in part.
type updates struct {
	classes *classes
	mode    webhook.Mode
}

// ValidateObject returns the response of the webhook of node mode to a change of a VolumeClass, Volume,
// claim or schedule. It reads all other objects from live.
func ValidateObject(ctx context.Context, live client.Reader, req admission.Request) admission.Response {
	response, _ := updates{&classes{cached: live, live: live}, webhook.Node}.validate(ctx, req)
	return response
}

// updateCheck collects the problems and warnings of one update.
type updateCheck struct {
	problems []spec.Problem
	warnings []string
}

func (r *updateCheck) refuse(key, value, what, allowed, fix string) {
	r.problems = append(r.problems, spec.Problem{Key: key, Value: value, HasValue: value != "", What: what, Allowed: allowed, Fix: fix})
}

func (r *updateCheck) warn(format string, args ...any) {
	r.warnings = append(r.warnings, fmt.Sprintf(format, args...))
}

func (h updates) validate(ctx context.Context, req admission.Request) (admission.Response, outcome) {
	response, result := validateObject(ctx, req)
	if !response.Allowed || req.Operation == admissionv1.Create && req.Kind.Kind != v1alpha1.KindVolumeClass {
		return response, result
	}
	var r updateCheck
	var err error
	switch req.Kind.Kind {
	case v1alpha1.KindVolumeClass:
		if req.Operation == admissionv1.Delete {
			err = h.keepClass(ctx, req, &r)
		} else if req.Operation == admissionv1.Create {
			err = h.class(ctx, req, &r)
		} else if err = h.keepBucket(ctx, req, &r); err == nil {
			err = h.class(ctx, req, &r)
		}
	case v1alpha1.KindVolume:
		err = h.volume(ctx, req, &r)
	case "PersistentVolumeClaim":
		err = h.claim(ctx, req, &r)
	}
	switch {
	case err != nil:
		return admission.Errored(http.StatusInternalServerError, fmt.Errorf("remora: check the update: %w", err)), failed
	case len(r.problems) > 0:
		return refuse(r.problems), refused
	}
	return response.WithWarnings(r.warnings...), result
}

// mismatch returns the field of a class that would prevent pods of that class from opening a
// Volume, or "".
func mismatch(class spec.Class, o *v1alpha1.VolumeObject) string {
	local := strings.HasPrefix(o.Status.AssignedDisk, "local-")
	switch {
	case o.Status.Phase != v1alpha1.VolumeReady:
	case local != (class.Engine == v1alpha1.EngineLocal):
		return "engine"
	case !local && (o.Status.KeyID != "") != (class.Sealing == v1alpha1.SealingOn):
		return "sealing"
	}
	return ""
}

func (h updates) class(ctx context.Context, req admission.Request, r *updateCheck) error {
	old, broken := webhook.ParseClass(req.OldObject.Raw)
	if req.Operation == admissionv1.Create { // the class may replace a built-in one, which has Volumes
		var exists bool
		if old, exists = spec.BuiltIn()[req.Name]; !exists {
			return nil
		}
		broken = nil
	}
	now, _ := webhook.ParseClass(req.Object.Raw)
	volumes, err := listVolumes(ctx, h.classes.cached, "")
	volumes = slices.DeleteFunc(volumes, func(o v1alpha1.VolumeObject) bool {
		return o.Spec.Class != req.Name || o.DeletionTimestamp != nil
	})
	if err != nil || len(broken) > 0 || len(volumes) == 0 {
		return err
	}
	const newClass = "create a class with another name for new volumes"
	for i := 0; i < len(volumes) && len(r.problems) == 0; i++ {
		o := &volumes[i]
		name := o.Namespace + "/" + o.Name
		if field := mismatch(now, o); field != "" && mismatch(old, o) == "" {
			r.refuse("spec."+field, "", "is fixed when a volume is created, and the next pod of Volume "+name+" would not start",
				"the current value while the class has Volumes", newClass)
		}
		if size := cmp.Or(spec.RequestedSize(o), o.Spec.Size); now.MaxSize < size && old.MaxSize >= size {
			r.refuse("spec.maxSize", strconv.FormatInt(now.MaxSize, 10),
				"is less than the size of Volume "+name+", which cannot shrink, so its next pod would be refused",
				fmt.Sprintf("%d or more", size), newClass)
		}
	}
	warnOfClassChange(old, now, r)
	return nil
}

func warnOfClassChange(old, now spec.Class, r *updateCheck) {
	if old.Replicas != now.Replicas || old.Witness != now.Witness {
		r.warn("spec.replicas, spec.witness: apply to new volumes only; fix: for existing ones, run kubectl remora class apply")
	}
	if now.MinSize > old.MinSize {
		r.warn("spec.minSize: new pods that ask for less are refused, also for existing volumes; fix: raise their size annotation")
	}
	if now.DefaultSize < old.DefaultSize {
		r.warn("spec.defaultSize: existing volumes cannot shrink, so their new pods are refused unless they have a size "+
			"annotation; fix: annotate those workloads with size %q", strconv.FormatInt(old.DefaultSize, 10))
	}
	if !slices.Equal(old.DiskTags, now.DiskTags) {
		r.warn("spec.diskTags: existing replicas stay on their disks, unless rebalancing can move them to other nodes")
	}
	forPods := func(c spec.Class) []any {
		if c.Bucket.RetiredKey = ""; c.Bucket.URL != "" { // pods know only that there is a bucket
			c.Bucket = v1alpha1.BucketSpec{URL: "any"}
		}
		return []any{c.Resources, c.Trace, c.Allowed, c.TracePolicy, c.Ship, c.ShipKeep, c.Bucket, c.SyncWrites,
			c.ConcurrentDirectIO, c.SerialDirectIO, c.BalanceReads, c.LocalReads, c.PipelineWrites, c.MayBeRemote, c.Standby}
	}
	if !reflect.DeepEqual(forPods(old), forPods(now)) {
		r.warn("spec.sidecar, trace, bucket, ship, shipKeep, standby, durability, directIO, peerReads, " +
			"remoteWrites, locality: running pods keep " +
			"the old settings; fix: restart their workloads")
	}
}

func (h updates) volume(ctx context.Context, req admission.Request, r *updateCheck) error {
	var old, now v1alpha1.VolumeObject
	if err := errors.Join(json.Unmarshal(req.OldObject.Raw, &old), json.Unmarshal(req.Object.Raw, &now)); err != nil {
		return nil // the schema reports a value of the wrong type
	}
	refuseUnknownFields(req, r)
	good, bad, err := h.classes.all(ctx)
	if err != nil {
		return err
	}
	known := spec.BuiltIn()
	maps.Copy(known, good)
	lookup := []spec.Problem{{Key: "/" + spec.AttrClass, Value: now.Spec.Class}} // the cache may lag
	if _, err := h.classes.unknown(ctx, lookup, known, bad); err != nil {
		return err
	}
	class, found := known[now.Spec.Class]
	switch field := mismatch(class, &old); {
	case now.Spec.Class == old.Spec.Class:
	case old.Status.Cold.Bound():
		r.refuse("spec.class", now.Spec.Class, "cannot change while the volume has cold data in the bucket of its class",
			old.Spec.Class, "create a volume of the new class, and restore a snapshot into it")
	case !found:
		r.refuse("spec.class", now.Spec.Class, "is not a usable VolumeClass", strings.Join(known.Names(), ", "), "choose one of these")
	case field != "":
		r.refuse("spec.class", now.Spec.Class, "differs in "+field+", which is fixed when a volume is created",
			"a class with the "+field+" of "+old.Spec.Class, "create a volume of the new class, and copy the files")
	default:
		r.warn("spec.class: changes snapshots, reclaim, keepFor, nodeSelector, diskTags, limits and failover at once; fix: for " +
			"the other settings, change this Volume's spec.replicas and any class annotation, and restart the workload")
	}
	if now.Spec.Size > old.Spec.Size {
		if !found {
			class.MaxSize = spec.MaxSize
		}
		if problem, ok := errors.AsType[spec.Problem](spec.CheckGrowth(&now, class)); ok {
			r.problems = append(r.problems, problem)
		}
		if now.Spec.Claim != "" {
			r.warn("spec.size: claim %s keeps reporting its old capacity; fix: raise the claim's request too", now.Spec.Claim)
		} else if h.mode != webhook.Node || class.Engine == v1alpha1.EngineLocal {
			r.warn("spec.size: the volume grows when its next pod starts; fix: restart the workload")
		}
	}
	if now.Spec.Replicas > max(old.Spec.Replicas, 1) && found && class.Engine == v1alpha1.EngineLocal {
		r.refuse("spec.replicas", strconv.Itoa(now.Spec.Replicas), "is not supported by engine local", "1",
			"create a volume of class "+spec.ReplicatedClass+", and copy the files")
	}
	if now.Spec.Limits != (v1alpha1.IOLimits{}) && found && class.Engine == v1alpha1.EngineLocal {
		r.refuse("spec.limits", "", "is not supported by engine local", "no limits", "remove it")
	}
	if now.Spec.Claim != "" && now.Spec.Reclaim != old.Spec.Reclaim {
		r.refuse("spec.reclaim", string(now.Spec.Reclaim), "does not apply to the Volume of a claim", "",
			"set persistentVolumeReclaimPolicy of the PersistentVolume instead")
	} else if now.Spec.Reclaim == v1alpha1.ReclaimDelete && old.Spec.Reclaim != now.Spec.Reclaim && old.Status.Workload == "" {
		r.refuse("spec.reclaim", string(now.Spec.Reclaim), "would never apply, because the Volume has no status.workload to watch",
			string(v1alpha1.ReclaimRetain), "delete the Volume yourself when it is no longer needed")
	}
	return nil
}

// refuseUnknownFields refuses new or changed fields that a Volume's spec does not have. The CRD
// preserves unknown fields, so that going back to an older release loses none.
func refuseUnknownFields(req admission.Request, r *updateCheck) {
	var old, now struct{ Spec map[string]any }
	if errors.Join(json.Unmarshal(req.OldObject.Raw, &old), json.Unmarshal(req.Object.Raw, &now)) != nil {
		return
	}
	var known []string
	for f := range reflect.TypeFor[v1alpha1.VolumeObjectSpec]().Fields() {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		known = append(known, name)
	}
	for _, name := range slices.Sorted(maps.Keys(now.Spec)) {
		if !slices.Contains(known, name) && !reflect.DeepEqual(old.Spec[name], now.Spec[name]) {
			r.refuse("spec."+name, "", "is not a field of a Volume", strings.Join(known, ", "), "correct or remove the field")
		}
	}
}

// expansion refuses a request for more storage than the claim's Volume can have.
func (h updates) expansion(ctx context.Context, o *v1alpha1.VolumeObject, old, now *corev1.PersistentVolumeClaim, r *updateCheck) error {
	good, _, err := h.classes.all(ctx)
	size := now.Spec.Resources.Requests.Storage()
	if err != nil || size.Cmp(*old.Spec.Resources.Requests.Storage()) <= 0 {
		return err
	}
	known := spec.BuiltIn()
	maps.Copy(known, good)
	if problem, ok := errors.AsType[spec.Problem](spec.CheckExpansion(o, *size, known)); ok {
		r.problems = append(r.problems, problem)
	}
	return nil
}

// claim checks the expansion of a provisioned claim. It refuses changes of a replaced claim, which
// would not reach the Volume.
func (h updates) claim(ctx context.Context, req admission.Request, r *updateCheck) error {
	var old, now corev1.PersistentVolumeClaim
	if err := errors.Join(json.Unmarshal(req.OldObject.Raw, &old), json.Unmarshal(req.Object.Raw, &now)); err != nil {
		return err
	}
	volumes, err := listVolumes(ctx, h.classes.cached, req.Namespace)
	for i := range volumes {
		o := &volumes[i]
		if o.Spec.Claim == req.Name && o.Labels[pvc.LabelUID] == string(now.UID) {
			return h.expansion(ctx, o, &old, &now, r)
		}
		if o.Annotations[spec.AnnotationReplacesClaim] != req.Name || o.DeletionTimestamp != nil {
			continue
		}
		what := "would not reach Volume " + o.Name + ", which replaces this claim"
		object := "volumes.remora.dev " + o.Name + " -n " + o.Namespace
		release := "; or, if the claim is no longer replaced: kubectl annotate " + object + " " + spec.AnnotationReplacesClaim + "-"
		if size := now.Spec.Resources.Requests.Storage(); size.Cmp(*old.Spec.Resources.Requests.Storage()) > 0 && size.CmpInt64(o.Spec.Size) > 0 {
			r.refuse("spec.resources.requests.storage", size.String(), what, "at most the Volume's size",
				fmt.Sprintf(`grow the Volume first: kubectl patch %s --type=merge -p '{"spec":{"size":%d}}'`, object, size.Value())+release)
		}
		if name := now.Spec.VolumeAttributesClassName; name != nil && *name != "" && !reflect.DeepEqual(name, old.Spec.VolumeAttributesClassName) {
			r.refuse("spec.volumeAttributesClassName", *name, what, "", "change the Volume's spec instead"+release)
		}
	}
	return err
}
