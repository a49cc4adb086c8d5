package kube

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/uuid"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/apipath"
	"github.com/remora-storage/remora/internal/plain"
	"github.com/remora-storage/remora/volume"
)

// Pod returns a pod, or ErrNotFound.
func (c *Client) Pod(ctx context.Context, namespace, name string) (*corev1.Pod, error) {
	return classify(c.core.Pods(namespace).Get(ctx, name, metav1.GetOptions{}))
}

// Namespace returns a namespace, or ErrNotFound.
func (c *Client) Namespace(ctx context.Context, name string) (*corev1.Namespace, error) {
	return classify(c.core.Namespaces().Get(ctx, name, metav1.GetOptions{}))
}

// Class returns a VolumeClass, ErrNotFound or apipath.ErrInvalid.
func (c *Client) Class(ctx context.Context, name string) (*v1alpha1.VolumeClass, error) {
	var v v1alpha1.VolumeClass
	path, err := apipath.Join(v1alpha1.APIVersion, "volumeclasses", name)
	if err != nil {
		return &v, err
	}
	return &v, c.get(ctx, path, &v)
}

// Volume returns a Volume, or ErrNotFound.
func (c *Client) Volume(ctx context.Context, namespace, name string) (*v1alpha1.VolumeObject, error) {
	return classify(c.volumes(namespace).Get(ctx, name, metav1.GetOptions{}))
}

// LabelledVolumes lists the Volumes in all namespaces that have the label, with any value.
func (c *Client) LabelledVolumes(ctx context.Context, label string) ([]v1alpha1.VolumeObject, error) {
	list, err := classify(c.volumes("").List(ctx, metav1.ListOptions{LabelSelector: label}))
	return list.Items, err
}

// CreateVolume creates a Volume. It returns ErrConflict if the Volume already exists.
func (c *Client) CreateVolume(ctx context.Context, v *v1alpha1.VolumeObject) (*v1alpha1.VolumeObject, error) {
	return classify(c.volumes(v.Namespace).Create(ctx, v.DeepCopy(), metav1.CreateOptions{FieldValidation: strict}))
}

// UpdateVolume updates a Volume. It returns ErrConflict if the Volume has changed since it was
// read.
func (c *Client) UpdateVolume(ctx context.Context, v *v1alpha1.VolumeObject) (*v1alpha1.VolumeObject, error) {
	return classify(c.volumes(v.Namespace).Update(ctx, volume.ForUpdate(v), metav1.UpdateOptions{FieldValidation: strict}))
}

// Volumes are validated strictly, because an outdated CRD would silently drop new fields.
const strict = metav1.FieldValidationStrict

// get decodes an object of a kind that has no typed client.
func (c *Client) get(ctx context.Context, path string, into any) error {
	if err := apipath.Check(path); err != nil {
		return err
	}
	result := c.core.RESTClient().Get().AbsPath(path).Do(ctx)
	body, _ := result.Raw()
	if _, err := classify(body, result.Error()); err != nil {
		return err
	}
	return json.Unmarshal(body, into)
}

// Read decodes the object at an API path, and reports whether it exists. It implements spec.Reader.
func (c *Client) Read(ctx context.Context, path string, into any) (found bool, err error) {
	err = c.get(ctx, path, into)
	if errors.Is(err, ErrNotFound) {
		return false, nil
	}
	return err == nil, err
}

// Event is a Kubernetes event about a pod or a Volume.
type Event struct {
	Namespace, Pod, UID string
	Volume              bool // if true, Pod holds the name of a Volume
	Warning             bool
	Reason, Message     string
	Related             string // for an event of a pod, the name of the Volume that it is about; may be empty
}

// maxMessage is the longest event message that the API server accepts.
const maxMessage = 1024

// Record writes an event.
func (c *Client) Record(ctx context.Context, node string, e Event) error {
	kind := corev1.EventTypeNormal
	if e.Warning {
		kind = corev1.EventTypeWarning
	}
	if e.Message = plain.Line(e.Message); len(e.Message) > maxMessage {
		e.Message = e.Message[:maxMessage-3] + "..."
	}
	about := corev1.ObjectReference{APIVersion: "v1", Kind: "Pod", Namespace: e.Namespace, Name: e.Pod, UID: types.UID(e.UID)}
	if e.Volume {
		about.APIVersion, about.Kind = v1alpha1.APIVersion, v1alpha1.KindVolume
	}
	var related *corev1.ObjectReference
	if e.Related != "" {
		related = &corev1.ObjectReference{APIVersion: v1alpha1.APIVersion, Kind: v1alpha1.KindVolume, Namespace: e.Namespace, Name: e.Related}
	}
	now := metav1.NewTime(time.Now())
	_, err := classify(c.core.Events(e.Namespace).Create(ctx, &corev1.Event{
		Name: "remora-" + string(uuid.NewUUID()), Namespace: e.Namespace,
		InvolvedObject: about,
		Related:        related,
		Reason:         e.Reason, Message: e.Message, Type: kind, Count: 1, FirstTimestamp: now, LastTimestamp: now,
		Source: corev1.EventSource{Component: "remora-node", Host: node}, ReportingController: "remora.dev/node", ReportingInstance: node,
	}, metav1.CreateOptions{}))
	return err
}
