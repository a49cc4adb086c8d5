package simulation

import (
	"context"
	"encoding/json"
	"errors"
	"reflect"
	"strings"
	"sync"

	groupv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumegroupsnapshot/v1"
	snapv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/kubernetes/scheme"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// reader reads a store without delays or faults.
type reader struct {
	objects store
	shared  bool // results share memory with the store, like those of the controller's cache
}

// Get implements client.Reader.
func (r reader) Get(_ context.Context, key client.ObjectKey, into client.Object, _ ...client.GetOption) error {
	if partial, ok := into.(*metav1.PartialObjectMetadata); ok {
		return r.getMetadata(key, partial)
	}
	o := r.objects.get(reflect.TypeOf(into), key.Namespace, key.Name)
	if o == nil {
		return notFound(key.Name)
	}
	reflect.ValueOf(into).Elem().Set(r.valueOf(o))
	return nil
}

func (r reader) getMetadata(key client.ObjectKey, into *metav1.PartialObjectMetadata) error {
	if into.Kind == "CustomResourceDefinition" {
		return nil
	}
	o := find[*appsv1.StatefulSet](r.objects, key.Namespace, key.Name)
	if o == nil {
		return notFound(key.Name)
	}
	into.ObjectMeta = *o.ObjectMeta.DeepCopy()
	return nil
}

// List implements client.Reader. It ignores field selectors.
func (r reader) List(_ context.Context, into client.ObjectList, options ...client.ListOption) error {
	filter := (&client.ListOptions{}).ApplyOptions(options)
	items := reflect.ValueOf(into).Elem().FieldByName("Items")
	var matches []client.Object
	for _, o := range r.objects[reflect.PointerTo(items.Type().Elem())] {
		if (filter.Namespace == "" || filter.Namespace == o.GetNamespace()) &&
			(filter.LabelSelector == nil || filter.LabelSelector.Matches(labels.Set(o.GetLabels()))) {
			matches = append(matches, o)
		}
	}
	items.Set(reflect.MakeSlice(items.Type(), len(matches), len(matches)))
	for i, o := range matches {
		items.Index(i).Set(r.valueOf(o))
	}
	return nil
}

func (r reader) valueOf(o runtime.Object) reflect.Value {
	if !r.shared {
		o = o.DeepCopyObject()
	}
	return reflect.ValueOf(o).Elem()
}

func notFound(name string) error { return apierrors.NewNotFound(schema.GroupResource{}, name) }

func conflict(name string) error {
	return apierrors.NewConflict(schema.GroupResource{}, name, errors.New("the object has been modified"))
}

// liveClient is a controller's client. It implements the methods of client.Client that the
// controller calls.
type liveClient struct {
	client.Client
	*incarnation
}

var kinds = sync.OnceValue(func() *runtime.Scheme {
	s := runtime.NewScheme()
	must(errors.Join(scheme.AddToScheme(s), v1alpha1.AddToScheme(s), snapv1.AddToScheme(s), groupv1.AddToScheme(s)))
	return s
})

func (liveClient) Scheme() *runtime.Scheme { return kinds() }

var errAPIUnavailable = apierrors.NewServiceUnavailable("the API server did not respond")

// read waits for the turn of a request.
func (c liveClient) read(ctx context.Context, request string) error {
	if err := c.await(ctx, request, 0); err != nil {
		return err
	}
	if c.w.strikes(c.w.faults.apiFlaky, "effect: an API request fails") {
		return errAPIUnavailable
	}
	return nil
}

// write performs a write request, whose response may be lost.
func (c liveClient) write(ctx context.Context, o client.Object, do func(current client.Object) error) error {
	if err := c.read(ctx, "write "+o.GetName()); err != nil {
		return err
	}
	c.w.log("  %s writes", processOf(ctx).name)
	if err := do(c.w.api.objects.current(o)); err != nil {
		if apierrors.IsConflict(err) {
			c.w.count("effect: a write conflicts")
		}
		return err
	}
	if c.w.strikes(c.w.faults.apiFlaky, "effect: an API response is lost") {
		return errAPIUnavailable
	}
	return c.wrote(ctx)
}

func (c liveClient) Get(ctx context.Context, key client.ObjectKey, into client.Object, _ ...client.GetOption) error {
	if err := c.read(ctx, "get "+key.Name); err != nil {
		return err
	}
	return reader{objects: c.w.api.objects}.Get(ctx, key, into)
}

func (c liveClient) List(ctx context.Context, into client.ObjectList, options ...client.ListOption) error {
	if err := c.read(ctx, "list "+reflect.TypeOf(into).String()); err != nil {
		return err
	}
	if list, ok := into.(*unstructured.UnstructuredList); ok {
		for class := range each[*v1alpha1.VolumeClass](c.w.api.objects) {
			list.Items = append(list.Items, *asUnstructured(class))
		}
		return nil
	}
	return reader{objects: c.w.api.objects}.List(ctx, into, options...)
}

func (c liveClient) Create(ctx context.Context, o client.Object, options ...client.CreateOption) error {
	if e, isEvent := o.(*corev1.Event); isEvent {
		err := c.await(ctx, "event "+e.Reason, 0)
		if err == nil {
			c.w.recordEvent(e)
		}
		return err
	}
	return c.write(ctx, o, func(current client.Object) error {
		if current != nil {
			return apierrors.NewAlreadyExists(schema.GroupResource{}, o.GetName())
		}
		if len((&client.CreateOptions{}).ApplyOptions(options).DryRun) > 0 {
			return nil
		}
		created := o.DeepCopyObject().(client.Object)
		if status := statusOf(created); status.IsValid() {
			status.SetZero()
		}
		c.w.create(created)
		return respond(o, created)
	})
}

func (c liveClient) Update(ctx context.Context, o client.Object, _ ...client.UpdateOption) error {
	return c.replace(ctx, o, false)
}

func (c liveClient) Status() client.SubResourceWriter { return statusWriter{c: c} }

type statusWriter struct {
	client.SubResourceWriter
	c liveClient
}

func (s statusWriter) Update(ctx context.Context, o client.Object, _ ...client.SubResourceUpdateOption) error {
	if u, ok := o.(*unstructured.Unstructured); ok {
		o = &v1alpha1.VolumeClass{}
		must(runtime.DefaultUnstructuredConverter.FromUnstructured(u.Object, o))
	}
	return s.c.replace(ctx, o, true)
}

// replace updates either an object or its status subresource.
func (c liveClient) replace(ctx context.Context, o client.Object, status bool) error {
	return c.write(ctx, o, func(current client.Object) error {
		if current == nil {
			return notFound(o.GetName())
		} else if o.GetResourceVersion() != current.GetResourceVersion() {
			return conflict(o.GetName())
		}
		next, statusFrom := o.DeepCopyObject().(client.Object), current.DeepCopyObject().(client.Object)
		if status {
			next, statusFrom = statusFrom, next
		}
		if field := statusOf(next); field.IsValid() {
			field.Set(statusOf(statusFrom))
		}
		next.SetUID(current.GetUID())
		next.SetCreationTimestamp(current.GetCreationTimestamp())
		next.SetDeletionTimestamp(current.GetDeletionTimestamp())
		if err := validateUpdate(current, next); err != nil {
			return err
		}
		if class, ok := next.(*v1alpha1.VolumeClass); ok {
			c.w.noteMove(current.(*v1alpha1.VolumeClass).Status.Bucket, class.Status.Bucket)
		}
		c.w.update(next)
		return respond(o, next)
	})
}

// validateUpdate applies the validation rules of the Volume CRD, and the immutability of Secrets.
func validateUpdate(current, next client.Object) error {
	switch was := current.(type) {
	case *v1alpha1.VolumeObject:
		now := next.(*v1alpha1.VolumeObject)
		if now.Spec.Size < was.Spec.Size || now.Status.Epoch < was.Status.Epoch ||
			was.Status.Phase == v1alpha1.VolumeReady && now.Status.Phase != v1alpha1.VolumeReady &&
				now.Status.Standby.Demotions == was.Status.Standby.Demotions {
			return apierrors.NewBadRequest("the size, epoch and phase of a Volume cannot go back")
		}
	case *corev1.Secret:
		if was.Immutable != nil && *was.Immutable {
			return apierrors.NewBadRequest("the Secret is immutable")
		}
	}
	return nil
}

// statusOf returns the status subresource of an object, or the zero Value if its kind has none.
func statusOf(o client.Object) reflect.Value {
	if _, whole := o.(*v1alpha1.VolumeObject); whole {
		return reflect.Value{}
	}
	return reflect.ValueOf(o).Elem().FieldByName("Status")
}

func respond(into, stored client.Object) error {
	reflect.ValueOf(into).Elem().Set(reader{}.valueOf(stored))
	return nil
}

// Patch supports merge patches of labels and annotations.
func (c liveClient) Patch(ctx context.Context, o client.Object, patch client.Patch, _ ...client.PatchOption) error {
	var changes struct {
		Metadata struct{ Labels, Annotations json.RawMessage }
	}
	text, err := patch.Data(o)
	must(errors.Join(err, json.Unmarshal(text, &changes)))
	return c.write(ctx, o, func(current client.Object) error {
		if current == nil {
			return notFound(o.GetName())
		}
		return respond(o, edit(c.w, current, func(o client.Object) {
			o.SetLabels(merged(o.GetLabels(), changes.Metadata.Labels))
			o.SetAnnotations(merged(o.GetAnnotations(), changes.Metadata.Annotations))
		}))
	})
}

func merged(values map[string]string, patch json.RawMessage) map[string]string {
	if patch == nil {
		return values
	}
	var changes map[string]*string
	if must(json.Unmarshal(patch, &changes)); changes == nil || values == nil {
		values = map[string]string{}
	}
	for key, value := range changes {
		if delete(values, key); value != nil {
			values[key] = *value
		}
	}
	return values
}

func (c liveClient) Delete(ctx context.Context, o client.Object, options ...client.DeleteOption) error {
	how := (&client.DeleteOptions{}).ApplyOptions(options)
	return c.write(ctx, o, func(current client.Object) error {
		switch same := how.Preconditions; {
		case current == nil:
			return notFound(o.GetName())
		case same != nil && same.UID != nil && *same.UID != current.GetUID(),
			same != nil && same.ResourceVersion != nil && *same.ResourceVersion != current.GetResourceVersion():
			return conflict(o.GetName())
		case how.GracePeriodSeconds != nil && *how.GracePeriodSeconds == 0:
			c.w.commit(current, true)
		default:
			c.w.remove(current)
		}
		return nil
	})
}

// asUnstructured returns a VolumeClass in the form in which the controller and the webhook read it.
func asUnstructured(class *v1alpha1.VolumeClass) *unstructured.Unstructured {
	u := &unstructured.Unstructured{}
	text, err := json.Marshal(class)
	must(errors.Join(err, u.UnmarshalJSON(text)))
	return u
}

// recordEvent keeps the events that doctor and the administrator read.
func (w *world) recordEvent(e *corev1.Event) {
	w.log("    event %s on %s: %s", e.Reason, e.InvolvedObject.Name, e.Message)
	w.count("event: " + e.Reason)
	if e.Reason == "PinFailed" && strings.Contains(e.Message, "stays pinned") {
		for c := range each[*snapv1.VolumeSnapshotContent](w.api.objects) {
			if name := e.InvolvedObject.Name; name == c.Name || name == c.Spec.VolumeSnapshotRef.Name {
				w.promises.staysPinned[c.Name] = true
			}
		}
	}
	if e.Type == corev1.EventTypeWarning {
		w.api.warnings = append(w.api.warnings, e)
	} else if e.Reason == "KeysRewrapped" {
		w.admin.rewrapped = e.Message
	}
}
