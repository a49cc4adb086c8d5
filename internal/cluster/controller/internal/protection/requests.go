package protection

import (
	"context"
	"fmt"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/volume/needs"
	"github.com/remora-storage/remora/webhook/spec"
)

// readRequests returns the requests of a namespace: those of unbound claims, of pods that have not
// started, and of StatefulSets that have yet to create some pods. live must not be a cache. Call it
// before liveneeds.Read, so that a request that becomes a Volume in between is found by one of the two.
func readRequests(ctx context.Context, live client.Reader, namespace string) (all []needs.Request, _ error) {
	var claims corev1.PersistentVolumeClaimList
	if err := live.List(ctx, &claims, client.InNamespace(namespace)); err != nil {
		return nil, fmt.Errorf("list PersistentVolumeClaims: %w", err)
	}
	byClaim := map[string]string{} // the value of "from" in each claim
	for _, c := range claims.Items {
		from := c.Annotations[spec.Domain+"/"+spec.AttrFrom]
		byClaim[c.Name] = from
		if from != "" && c.DeletionTimestamp == nil && (c.Spec.VolumeName == "" || c.Status.Phase == corev1.ClaimPending) {
			all = append(all, needs.Request{By: needs.Dependent{Kind: needs.KindClaim, Namespace: namespace, Name: c.Name}, From: from})
		}
	}
	var pods corev1.PodList
	if err := live.List(ctx, &pods, client.InNamespace(namespace)); err != nil {
		return nil, fmt.Errorf("list pods: %w", err)
	}
	bySet := map[string][]string{} // the values of "from" in the pods of each StatefulSet
	for i := range pods.Items {
		pod := &pods.Items[i]
		all = append(all, requestsOfPod(pod)...)
		if owner := metav1.GetControllerOf(pod); owner != nil && owner.Kind == string(needs.KindStatefulSet) {
			if froms := sourcesOf(pod, byClaim); len(froms) > 0 {
				bySet[owner.Name] = append(bySet[owner.Name], froms...)
			}
		}
	}
	more, err := requestsOfStatefulSets(ctx, live, namespace, bySet)
	return append(all, more...), err
}

// sourcesOf returns the values of "from" in a pod's annotated volumes and claims. A StatefulSet gives
// its later pods and their claims the same values.
func sourcesOf(pod *corev1.Pod, byClaim map[string]string) (froms []string) {
	for _, use := range spec.BucketUsesOf(pod) {
		if use.From != "" && !use.Lazy {
			froms = append(froms, use.From)
		}
	}
	for _, v := range pod.Spec.Volumes {
		if c := v.PersistentVolumeClaim; c != nil && byClaim[c.ClaimName] != "" {
			froms = append(froms, byClaim[c.ClaimName])
		}
	}
	return froms
}

// requestsOfPod returns the requests for a pod's annotated volumes, whose Volumes record a restore only
// once the sidecar has begun it.
func requestsOfPod(pod *corev1.Pod) (all []needs.Request) {
	if pod.Status.Phase != corev1.PodPending || pod.DeletionTimestamp != nil {
		return nil
	}
	uses := spec.BucketUsesOf(pod)
	for name := range strings.FieldsSeq(strings.ReplaceAll(pod.Annotations[spec.KeyVolumes], ",", " ")) {
		if from := uses[name].From; from != "" {
			all = append(all, needs.Request{By: needs.Dependent{Kind: needs.KindPod, Namespace: pod.Namespace, Name: pod.Name},
				From: from, Volume: name + "-" + pod.Name})
		}
	}
	return all
}

// requestsOfStatefulSets covers the pods that a StatefulSet creates only after their predecessors are ready.
func requestsOfStatefulSets(ctx context.Context, live client.Reader, namespace string, bySet map[string][]string,
) (all []needs.Request, _ error) {
	for name, froms := range bySet {
		var set unstructured.Unstructured
		set.SetAPIVersion("apps/v1")
		set.SetKind(string(needs.KindStatefulSet))
		if err := live.Get(ctx, client.ObjectKey{Namespace: namespace, Name: name}, &set); client.IgnoreNotFound(err) != nil {
			return nil, fmt.Errorf("read StatefulSet %s: %w", name, err)
		}
		wanted, _, _ := unstructured.NestedInt64(set.Object, "spec", "replicas")
		created, _, _ := unstructured.NestedInt64(set.Object, "status", "replicas")
		if created >= wanted {
			continue
		}
		for _, from := range froms {
			all = append(all, needs.Request{By: needs.Dependent{Kind: needs.KindStatefulSet, Namespace: namespace, Name: name}, From: from})
		}
	}
	return all, nil
}
