package kube

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/uuid"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume"
)

// Pod returns a pod, or ErrNotFound.
func (c *Client) Pod(ctx context.Context, namespace, name string) (*corev1.Pod, error) {
	var p corev1.Pod
	return &p, c.do(ctx, http.MethodGet, "/api/v1/namespaces/"+namespace+"/pods/"+name, nil, &p)
}

// Namespace returns a namespace, or ErrNotFound.
func (c *Client) Namespace(ctx context.Context, name string) (*corev1.Namespace, error) {
	var n corev1.Namespace
	return &n, c.do(ctx, http.MethodGet, "/api/v1/namespaces/"+name, nil, &n)
}

// Class returns a VolumeClass, or ErrNotFound.
func (c *Client) Class(ctx context.Context, name string) (*v1alpha1.VolumeClass, error) {
	var v v1alpha1.VolumeClass
	return &v, c.do(ctx, http.MethodGet, "/apis/"+v1alpha1.APIVersion+"/volumeclasses/"+name, nil, &v)
}

func volumes(namespace string) string {
	return "/apis/" + v1alpha1.APIVersion + "/namespaces/" + namespace + "/" + v1alpha1.VolumeResource
}

// Volume returns a Volume, or ErrNotFound.
func (c *Client) Volume(ctx context.Context, namespace, name string) (*v1alpha1.VolumeObject, error) {
	var v v1alpha1.VolumeObject
	return &v, c.do(ctx, http.MethodGet, volumes(namespace)+"/"+name, nil, &v)
}

// LabelledVolumes lists the Volumes in all namespaces that have the label, with any value.
func (c *Client) LabelledVolumes(ctx context.Context, label string) ([]v1alpha1.VolumeObject, error) {
	var list struct {
		Items []v1alpha1.VolumeObject `json:"items"`
	}
	return list.Items, c.do(ctx, http.MethodGet, "/apis/"+v1alpha1.APIVersion+"/"+v1alpha1.VolumeResource+"?labelSelector="+url.QueryEscape(label), nil, &list)
}

// CreateVolume creates a Volume. It returns ErrConflict if the Volume already exists.
func (c *Client) CreateVolume(ctx context.Context, v *v1alpha1.VolumeObject) (*v1alpha1.VolumeObject, error) {
	return c.writeVolume(ctx, http.MethodPost, volumes(v.Namespace), v)
}

// UpdateVolume updates a Volume. It returns ErrConflict if the Volume has changed since it was
// read.
func (c *Client) UpdateVolume(ctx context.Context, v *v1alpha1.VolumeObject) (*v1alpha1.VolumeObject, error) {
	return c.writeVolume(ctx, http.MethodPut, volumes(v.Namespace)+"/"+v.Name, v)
}

// writeVolume uses strict field validation, because an outdated CRD would silently drop new fields.
func (c *Client) writeVolume(ctx context.Context, method, path string, v *v1alpha1.VolumeObject) (*v1alpha1.VolumeObject, error) {
	var now v1alpha1.VolumeObject
	err := c.do(ctx, method, path+"?fieldValidation="+metav1.FieldValidationStrict, v, &now)
	if errors.Is(err, errBadRequest) {
		err = fmt.Errorf("%w; apply the manifests of this version", err)
	}
	return &now, err
}

// Read decodes the object at an API path, and reports whether it exists. It implements spec.Reader.
func (c *Client) Read(ctx context.Context, path string, into any) (found bool, err error) {
	err = c.do(ctx, http.MethodGet, path, nil, into)
	if errors.Is(err, ErrNotFound) {
		return false, nil
	}
	return err == nil, err
}

// Keys stores the encryption keys of volumes as Secrets in a namespace that tenants cannot read.
type Keys struct {
	Client    *Client
	Namespace string
	Fallback  string // optional namespace with backup keys that survive an uninstall
}

const keyField = "key"

func (k Keys) path() string { return "/api/v1/namespaces/" + k.Namespace + "/secrets" }

// Key returns the key of a volume, or ErrNotFound.
func (k Keys) Key(ctx context.Context, v v1alpha1.Volume) ([]byte, error) {
	var s corev1.Secret
	err := k.Client.do(ctx, http.MethodGet, k.path()+"/"+volume.KeySecret(v.UID), nil, &s)
	if errors.Is(err, ErrNotFound) && v.KeyID != "" && k.Fallback != "" {
		return Keys{Client: k.Client, Namespace: k.Fallback}.Key(ctx, v)
	}
	if err != nil {
		return nil, err
	}
	if s.Labels[volume.LabelKeyNamespace] != v.Namespace {
		return nil, fmt.Errorf("secret %s/%s belongs to namespace %q, not to %q", k.Namespace, s.Name, s.Labels[volume.LabelKeyNamespace], v.Namespace)
	}
	key, err := ParseKey(s.Data[keyField])
	if err != nil {
		return nil, fmt.Errorf("secret %s/%s: %q %w", k.Namespace, s.Name, keyField, err)
	}
	return key, nil
}

// ParseKey decodes a key that FormatKey encoded. The sidecar validates the key's length.
func ParseKey(text []byte) ([]byte, error) {
	key, err := hex.DecodeString(strings.TrimSpace(string(text)))
	if err != nil || len(key) == 0 {
		return nil, errors.New("does not contain a hex-encoded key")
	}
	return key, nil
}

// FormatKey encodes a key for storage.
func FormatKey(key []byte) []byte { return []byte(hex.EncodeToString(key) + "\n") }

// Make stores the key of a new volume and returns it. If the volume already has a key, Make returns
// the existing key.
func (k Keys) Make(ctx context.Context, v v1alpha1.Volume, key []byte) ([]byte, error) {
	immutable := true
	s := corev1.Secret{
		TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "Secret"},
		ObjectMeta: metav1.ObjectMeta{Name: volume.KeySecret(v.UID), Namespace: k.Namespace, Labels: map[string]string{volume.LabelKeyNamespace: v.Namespace},
			Annotations: map[string]string{"remora.dev/volume": v.Namespace + "/" + v.Name}},
		Immutable: &immutable,
		Type:      "remora.dev/volume-key",
		Data:      map[string][]byte{keyField: FormatKey(key)},
	}
	err := k.Client.do(ctx, http.MethodPost, k.path(), s, nil)
	if err != nil && !errors.Is(err, ErrConflict) {
		return nil, err
	}
	return k.Key(ctx, v)
}

// Event is a Kubernetes event about a pod or a Volume.
type Event struct {
	Namespace, Pod, UID string
	Volume              bool // if true, Pod holds the name of a Volume
	Warning             bool
	Reason, Message     string
}

// maxMessage is the longest event message that the API server accepts.
const maxMessage = 1024

// Record writes an event.
func (c *Client) Record(ctx context.Context, node string, e Event) error {
	kind := corev1.EventTypeNormal
	if e.Warning {
		kind = corev1.EventTypeWarning
	}
	if len(e.Message) > maxMessage {
		e.Message = e.Message[:maxMessage-3] + "..."
	}
	about := corev1.ObjectReference{APIVersion: "v1", Kind: "Pod", Namespace: e.Namespace, Name: e.Pod, UID: types.UID(e.UID)}
	if e.Volume {
		about.APIVersion, about.Kind = v1alpha1.APIVersion, v1alpha1.KindVolume
	}
	now := metav1.NewTime(time.Now())
	return c.do(ctx, http.MethodPost, "/api/v1/namespaces/"+e.Namespace+"/events", corev1.Event{
		TypeMeta:       metav1.TypeMeta{APIVersion: "v1", Kind: "Event"},
		ObjectMeta:     metav1.ObjectMeta{Name: "remora-" + string(uuid.NewUUID()), Namespace: e.Namespace},
		InvolvedObject: about,
		Reason:         e.Reason, Message: e.Message, Type: kind, Count: 1, FirstTimestamp: now, LastTimestamp: now,
		Source: corev1.EventSource{Component: "remora-node", Host: node}, ReportingController: "remora.dev/node", ReportingInstance: node,
	}, nil)
}
