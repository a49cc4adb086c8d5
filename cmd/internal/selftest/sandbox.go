package selftest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/apimachinery/pkg/util/rand"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cmd/internal/admin"
	"github.com/remora-storage/remora/cmd/internal/admin/snapshots"
	"github.com/remora-storage/remora/cmd/internal/portforward"
	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/pvc"
	"github.com/remora-storage/remora/webhook/spec"
)

// labelSelftest marks the namespaces of self-tests, so that those of killed runs can be found.
const labelSelftest = spec.Domain + "/selftest"

const namePrefix = "remora-selftest-"

// sandbox is the temporary namespace of a self-test, and the VolumeClass of the same name that gives
// the probes a plain directory on their node's disk.
type sandbox struct {
	name    string
	exists  bool // the namespace may have been created
	plan    plan
	objects client.Client
	api     kubernetes.Interface
	admin   *admin.Cluster
	probes  *http.Transport // interprets a URL's host as a pod name
}

func newSandbox(objects client.Client, cfg *rest.Config, p plan) (*sandbox, error) {
	b := &sandbox{name: namePrefix + rand.String(8), plan: p, objects: objects}
	pods, err := portforward.New(cfg, b.name)
	if err != nil {
		return nil, err
	}
	b.probes = &http.Transport{DialContext: pods.Dial, DisableKeepAlives: true}
	if b.api, err = kubernetes.NewForConfig(cfg); err != nil {
		return nil, err
	}
	b.admin, err = admin.Connect(cfg, b.name, io.Discard)
	return b, err
}

func (b *sandbox) create(ctx context.Context) error {
	// An interrupted request may still take effect, so this one is not interrupted.
	namespace := &corev1.Namespace{Name: b.name,
		Labels: map[string]string{spec.Domain + "/injection": "enabled", labelSelftest: "true"}}
	if err := b.objects.Create(context.WithoutCancel(ctx), namespace); err != nil {
		return fmt.Errorf("create namespace %s: %w", b.name, err)
	}
	b.exists = true
	if err := b.createClass(ctx, namespace.UID); err != nil {
		return fmt.Errorf("create VolumeClass %s: %w", b.name, err)
	}
	if _, err := b.api.NetworkingV1().NetworkPolicies(b.name).Create(ctx, b.networkPolicy(), metav1.CreateOptions{}); err != nil {
		return fmt.Errorf("create a NetworkPolicy: %w", err)
	}
	for _, ref := range b.plan.component.Spec.ImagePullSecrets {
		if err := b.copySecret(ctx, ref.Name); err != nil {
			return fmt.Errorf("copy image pull secret %s: %w", ref.Name, err)
		}
	}
	return poll(ctx, func() error { // pods are rejected without it
		_, err := b.api.CoreV1().ServiceAccounts(b.name).Get(ctx, "default", metav1.GetOptions{})
		return err
	})
}

// class returns the sandbox's VolumeClass without its spec. The kind has no type in the client's scheme.
func (b *sandbox) class() *unstructured.Unstructured {
	class := &unstructured.Unstructured{}
	class.SetAPIVersion(v1alpha1.APIVersion)
	class.SetKind(v1alpha1.KindVolumeClass)
	class.SetName(b.name)
	return class
}

// createClass makes the namespace the owner of the class, so that deleting the namespace cleans up after a
// killed run.
func (b *sandbox) createClass(ctx context.Context, namespace types.UID) (err error) {
	var settings v1alpha1.VolumeClassSpec
	settings.Engine, settings.Reclaim, settings.KeepFor = v1alpha1.EngineLocal, v1alpha1.ReclaimDelete, "0s"
	settings.Namespaces, settings.DiskTags = []string{b.name}, b.plan.settings.DiskTags
	class := b.class()
	class.SetOwnerReferences([]metav1.OwnerReference{{APIVersion: "v1", Kind: "Namespace", Name: b.name, UID: namespace}})
	if class.Object["spec"], err = runtime.DefaultUnstructuredConverter.ToUnstructured(&settings); err != nil {
		return err
	}
	return b.objects.Create(ctx, class)
}

// networkPolicy admits what a namespace with volumes must admit, and the probes' tests of each other.
func (b *sandbox) networkPolicy() *networkingv1.NetworkPolicy {
	ports := []networkingv1.NetworkPolicyPort{{Port: new(intstr.FromInt32(v1alpha1.PeerPort))}}
	probes := networkingv1.NetworkPolicyPeer{PodSelector: &metav1.LabelSelector{}}
	keepers := networkingv1.NetworkPolicyPeer{NamespaceSelector: &metav1.LabelSelector{
		MatchLabels: map[string]string{corev1.LabelMetadataName: b.plan.component.Namespace}}}
	return &networkingv1.NetworkPolicy{Name: "selftest", Spec: networkingv1.NetworkPolicySpec{
		Ingress: []networkingv1.NetworkPolicyIngressRule{{Ports: ports, From: []networkingv1.NetworkPolicyPeer{probes}}},
		Egress:  []networkingv1.NetworkPolicyEgressRule{{Ports: ports, To: []networkingv1.NetworkPolicyPeer{probes, keepers}}}}}
}

func (b *sandbox) copySecret(ctx context.Context, name string) error {
	s, err := b.api.CoreV1().Secrets(b.plan.component.Namespace).Get(ctx, name, metav1.GetOptions{})
	if err != nil {
		return client.IgnoreNotFound(err) // the kubelet ignores a missing pull secret, too
	}
	return client.IgnoreAlreadyExists(b.objects.Create(ctx,
		&corev1.Secret{Namespace: b.name, Name: name, Type: s.Type, Data: s.Data}))
}

// warnings returns the newest warning events of the namespace, each after a semicolon.
func (b *sandbox) warnings(ctx context.Context) string {
	const listed = 5
	events, err := b.api.CoreV1().Events(b.name).List(ctx, metav1.ListOptions{FieldSelector: "type=" + corev1.EventTypeWarning})
	if err != nil {
		return ""
	}
	slices.SortFunc(events.Items, func(x, y corev1.Event) int { return x.CreationTimestamp.Compare(y.CreationTimestamp.Time) })
	var text strings.Builder
	for _, e := range events.Items[max(0, len(events.Items)-listed):] {
		fmt.Fprintf(&text, "; event %s of %s: %s", e.Reason, e.InvolvedObject.Name, e.Message)
	}
	return text.String()
}

// remove deletes the namespace, and what would outlive it: data that is kept for an undelete, retained
// PersistentVolumes, snapshots, keys and the class.
func (b *sandbox) remove(ctx context.Context) error {
	namespace := &corev1.Namespace{Name: b.name}
	err := poll(ctx, func() error {
		pending, err := b.disableRetention(ctx)
		if err == nil {
			err = b.deleteOnce(ctx, namespace)
		}
		return cmp.Or(err, pending)
	})
	if err == nil && b.plan.settings.Bucket.URL != "" {
		err = poll(ctx, func() error { return snapshots.DeleteOrphanedSnapshots(ctx, b.admin) })
	}
	if err == nil {
		err = poll(ctx, func() error { return b.deleteKeys(ctx) })
	}
	return errors.Join(err, b.delete(ctx, b.class()))
}

// deleteKeys deletes the keys that the controller keeps in case a bucket has snapshots. It fails while a
// tombstone shows that some data is not purged yet, which needs its key.
func (b *sandbox) deleteKeys(ctx context.Context) error {
	keys, own := client.InNamespace(v1alpha1.KeysNamespace), client.MatchingLabels{volume.LabelKeyNamespace: b.name}
	var tombstones corev1.ConfigMapList
	if err := b.objects.List(ctx, &tombstones, keys, own); err != nil {
		return err
	} else if len(tombstones.Items) > 0 {
		return fmt.Errorf("the data of %d volumes is not purged yet", len(tombstones.Items))
	}
	return b.objects.DeleteAllOf(ctx, &corev1.Secret{}, keys, own)
}

// disableRetention makes the deletion of the namespace's volumes final. pending names one of its
// PersistentVolumes as long as there are any.
func (b *sandbox) disableRetention(ctx context.Context) (pending, err error) {
	var volumes v1alpha1.VolumeObjectList
	var pvs corev1.PersistentVolumeList
	if err := errors.Join(b.objects.List(ctx, &volumes, client.InNamespace(b.name)), b.objects.List(ctx, &pvs)); err != nil {
		return nil, err
	}
	patch := func(o client.Object, text string) {
		err = errors.Join(err, client.IgnoreNotFound(b.objects.Patch(ctx, o, client.RawPatch(types.MergePatchType, []byte(text)))))
	}
	for _, o := range volumes.Items {
		if o.Spec.KeepFor != "0s" {
			patch(&o, `{"spec":{"keepFor":"0s"}}`)
		}
	}
	for _, pv := range pvs.Items {
		if pv.Spec.ClaimRef == nil || pv.Spec.ClaimRef.Namespace != b.name || !pvc.Ours(&pv) {
			continue
		}
		if pending = fmt.Errorf("PersistentVolume %s still exists", pv.Name); pv.Spec.PersistentVolumeReclaimPolicy != corev1.PersistentVolumeReclaimDelete {
			patch(&pv, `{"spec":{"persistentVolumeReclaimPolicy":"Delete"}}`)
		}
	}
	return pending, err
}

// delete deletes an object and waits until it is gone.
func (b *sandbox) delete(ctx context.Context, o client.Object) error {
	return poll(ctx, func() error { return b.deleteOnce(ctx, o) })
}

// deleteOnce requests the deletion of an object, and fails unless the object is already gone.
func (b *sandbox) deleteOnce(ctx context.Context, o client.Object) error {
	err := b.objects.Get(ctx, client.ObjectKeyFromObject(o), o)
	if err == nil && o.GetDeletionTimestamp() == nil {
		err = b.objects.Delete(ctx, o)
	}
	if apierrors.IsNotFound(err) {
		return nil
	}
	return cmp.Or(err, fmt.Errorf("%s still exists", o.GetName()))
}

// poll repeats try until it succeeds. When ctx ends, poll returns the last error that this did not cause.
func poll(ctx context.Context, try func() error) (last error) {
	for {
		err := try()
		if err == nil {
			return nil
		} else if ctx.Err() == nil || last == nil {
			last = err
		}
		if !backoff.Sleep(ctx, 500*time.Millisecond) {
			return last
		}
	}
}
