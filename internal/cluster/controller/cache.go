package controller

import (
	"context"
	"fmt"
	"sync"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	toolscache "k8s.io/client-go/tools/cache"
	"sigs.k8s.io/controller-runtime/pkg/cache"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/claims"
	"github.com/remora-storage/remora/internal/cluster/controller/internal/workflows"
	"github.com/remora-storage/remora/internal/cluster/internal/delivery"
	"github.com/remora-storage/remora/webhook/spec"
)

// startCache starts an informer cache and waits for it to sync. It calls changed whenever a
// claim or PersistentVolume is added or updated, and when a node may wait for a grant or a key.
func (c *controller) startCache(ctx context.Context, running *sync.WaitGroup, changed func()) (cache.Cache, error) {
	in := func(namespaces ...string) cache.ByObject {
		by := cache.ByObject{Namespaces: map[string]cache.Config{}}
		for _, name := range namespaces {
			by.Namespaces[name] = cache.Config{}
		}
		return by
	}
	cached, err := cache.New(c.cfg.REST, cache.Options{
		Scheme: c.live.Scheme(), Mapper: c.live.RESTMapper(), DefaultTransform: c.slim, DefaultUnsafeDisableDeepCopy: new(true),
		ByObject: map[client.Object]cache.ByObject{
			&coordinationv1.Lease{}:         in(corev1.NamespaceNodeLease),
			&corev1.ConfigMap{}:             in(c.cfg.Namespace, v1alpha1.KeysNamespace),
			&corev1.Secret{}:                in(c.cfg.Namespace, v1alpha1.KeysNamespace),
			&corev1.Event{}:                 {Field: fields.OneTermEqualSelector("type", corev1.EventTypeWarning)},
			&policyv1.PodDisruptionBudget{}: in(c.cfg.Namespace),
			&storagev1.CSIStorageCapacity{}: in(c.cfg.Namespace),
		}})
	if err != nil {
		return nil, err
	}
	if err := cached.IndexField(ctx, &corev1.Pod{}, indexActiveOn, activeOn); err != nil {
		return nil, err
	}
	changedIfAwaited := func(object any) {
		switch o := object.(type) {
		case *corev1.Pod:
			if o.Spec.NodeName == "" || o.Status.Phase != corev1.PodPending || o.Annotations[spec.KeyStatus] == "" {
				return
			}
		case *corev1.ConfigMap:
			if !metav1.HasLabel(o.ObjectMeta, delivery.LabelRequests) {
				return
			}
		}
		changed()
	}
	for _, kind := range []client.Object{&corev1.PersistentVolumeClaim{}, &corev1.PersistentVolume{}, &corev1.Pod{}, &corev1.ConfigMap{}} {
		informer, err := cached.GetInformer(ctx, kind)
		if err == nil {
			_, err = informer.AddEventHandler(toolscache.ResourceEventHandlerFuncs{
				AddFunc: changedIfAwaited, UpdateFunc: func(_, o any) { changedIfAwaited(o) }})
		}
		if err != nil {
			return nil, fmt.Errorf("watch claims (apply the manifests of this version): %w", err)
		}
	}
	running.Go(func() { _ = cached.Start(ctx) }) // Start fails only if it is called twice
	cached.WaitForCacheSync(ctx)
	return cached, ctx.Err()
}

// slim strips a cached object down to what the rules read. This saves memory, because most pods in
// a cluster do not use Remora.
func (c *controller) slim(object any) (any, error) {
	switch o := object.(type) {
	case *corev1.Pod:
		if o.Namespace != c.cfg.Namespace && o.Annotations[spec.KeyStatus] == "" && !claims.MayLackSidecar(o) &&
			!spec.LacksSidecar(o) {
			*o = corev1.Pod{Namespace: o.Namespace, Name: o.Name, ResourceVersion: o.ResourceVersion,
				Spec: corev1.PodSpec{NodeName: o.Spec.NodeName}, Status: corev1.PodStatus{Phase: o.Status.Phase}}
		} else {
			metav1.SetMetaDataLabel(&o.ObjectMeta, labelRead, "")
		}
	case *corev1.PersistentVolumeClaim:
		if claims.SourceDropped(o) {
			metav1.SetMetaDataLabel(&o.ObjectMeta, claims.LabelSourceDropped, "")
		}
	case *corev1.Node:
		o.Status, o.Annotations = corev1.NodeStatus{Allocatable: o.Status.Allocatable}, nil
	case *corev1.Secret:
		o.Data, o.Annotations, o.Labels = nil, nil, nil
	}
	return cache.TransformStripManagedFields()(object)
}

// labelRead marks the pods that the rules read. The label exists only in the cache.
const labelRead = v1alpha1.Group + "/read"

// observePods passes every change of a pod to the observer as it arrives, which is more precise
// than a pass.
func observePods(ctx context.Context, cached cache.Cache, observer *workflows.Observer) error {
	informer, err := cached.GetInformer(ctx, &corev1.Pod{})
	if err != nil {
		return err
	}
	report := func(object any, deleted bool) {
		if missed, ok := object.(toolscache.DeletedFinalStateUnknown); ok {
			object = missed.Obj
		}
		if pod, ok := object.(*corev1.Pod); ok {
			observer.Pod(pod, deleted, time.Now())
		}
	}
	_, err = informer.AddEventHandler(toolscache.ResourceEventHandlerFuncs{
		AddFunc:    func(o any) { report(o, false) },
		UpdateFunc: func(_, o any) { report(o, false) },
		DeleteFunc: func(o any) { report(o, true) }})
	return err
}

// indexActiveOn indexes the pods that have not terminated by their node.
const indexActiveOn = "activeOn"

func activeOn(o client.Object) []string {
	if pod := o.(*corev1.Pod); pod.Status.Phase != corev1.PodSucceeded && pod.Status.Phase != corev1.PodFailed {
		return []string{pod.Spec.NodeName}
	}
	return nil
}

func atPodLimit(ctx context.Context, cached client.Reader, node *corev1.Node) bool {
	var pods corev1.PodList
	limit := node.Status.Allocatable.Pods().Value()
	return limit > 0 && cached.List(ctx, &pods, client.MatchingFields{indexActiveOn: node.Name}) == nil && int64(len(pods.Items)) >= limit
}
