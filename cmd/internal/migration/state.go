package migration

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/shell"
)

// key is the label with the ID of a migration on its source, claims and pods. On the source, it is also
// the annotation with the record.
const key = v1alpha1.Group + "/migration"

type phase string

const (
	fencing     phase = "Fencing"
	copying     phase = "Copying"
	comparing   phase = "Comparing"
	swapping    phase = "Swapping"
	done        phase = "Done"
	canceling   phase = "Canceling"
	rollingBack phase = "RollingBack"
)

// record is the durable state of a migration. It is stored on the source, because that outlives the
// claim, and because a tenant, who could make it name another tenant's volume, cannot write there.
type record struct {
	ID    string            `json:"id"`
	Phase phase             `json:"phase"`
	Class string            `json:"class"`
	Size  resource.Quantity `json:"size"`
	Image string            `json:"image"`
	Node  string            `json:"node,omitempty"`
	// Level is the SELinux level of the pods. Empty leaves it to the cluster.
	Level string `json:"seLinuxLevel,omitempty"`
	// Original is the claim as it was, without its status. Its metadata is updated before each deletion.
	Original     corev1.PersistentVolumeClaim         `json:"original"`
	SourcePolicy corev1.PersistentVolumeReclaimPolicy `json:"sourcePolicy"`
	// Target, TargetPolicy and TargetClaimUID are set once the copy has ended.
	Target         string                               `json:"target,omitempty"`
	TargetPolicy   corev1.PersistentVolumeReclaimPolicy `json:"targetPolicy,omitempty"`
	TargetClaimUID types.UID                            `json:"targetClaimUID,omitempty"`
	// Failure is the reason for which the migration has canceled itself.
	Failure string `json:"failure,omitempty"`
}

// recordOf returns the record on a PV, or nil if it has none.
func recordOf(pv *corev1.PersistentVolume) (*record, error) {
	text, ok := pv.Annotations[key]
	if !ok {
		return nil, nil
	}
	var r record
	if err := json.Unmarshal([]byte(text), &r); err != nil {
		return nil, fmt.Errorf("PersistentVolume %s: invalid annotation %s: %w", pv.Name, key, err)
	}
	return &r, nil
}

// state is a record and the objects that it names. Objects that do not exist are nil.
type state struct {
	*Migration
	record
	source, target                  *corev1.PersistentVolume
	claim, sourceClaim, targetClaim *corev1.PersistentVolumeClaim
	pods                            []corev1.Pod // of the migration
}

// name returns the name of a temporary object.
func (s *state) name(role string) string {
	return strings.TrimRight(s.Claim[:min(len(s.Claim), 40)], ".-") + "-" + s.ID + "-" + role
}

func (m *Migration) owns(r *record) bool {
	return r != nil && r.Original.Namespace == m.Namespace && r.Original.Name == m.Claim
}

// records returns the migrations of the claim that match, without their other objects.
func (m *Migration) records(ctx context.Context, match func(*record) bool) (all []*state, _ error) {
	var sources corev1.PersistentVolumeList
	if err := m.Client.List(ctx, &sources, client.HasLabels{key}); err != nil {
		return nil, explainForbidden(err)
	}
	for _, pv := range sources.Items {
		r, err := recordOf(&pv)
		if err != nil {
			return nil, err
		} else if m.owns(r) && match(r) {
			all = append(all, &state{Migration: m, record: *r, source: &pv})
		}
	}
	return all, nil
}

// find returns the unfinished migration of the claim, or nil.
func (m *Migration) find(ctx context.Context) (*state, error) {
	all, err := m.records(ctx, func(r *record) bool { return r.Phase != done })
	if len(all) == 0 {
		return nil, err
	}
	return all[0], all[0].read(ctx)
}

// get returns an object, or nil if it does not exist.
func get[T any, P interface {
	*T
	client.Object
}](ctx context.Context, c client.Client, namespace, name string) (P, error) {
	o := P(new(T))
	if name == "" {
		return nil, nil
	} else if err := c.Get(ctx, client.ObjectKey{Namespace: namespace, Name: name}, o); err != nil {
		return nil, explainForbidden(client.IgnoreNotFound(err))
	}
	return o, nil
}

// read reads all objects again. The record is read after the claims, so a deletion that is conditional
// on a claim's version cannot follow from a phase that another process had already ended.
func (s *state) read(ctx context.Context) error {
	var errs [4]error
	var pods corev1.PodList
	s.claim, errs[0] = get[corev1.PersistentVolumeClaim](ctx, s.Client, s.Namespace, s.Claim)
	s.sourceClaim, errs[1] = get[corev1.PersistentVolumeClaim](ctx, s.Client, s.Namespace, s.name("source"))
	s.targetClaim, errs[2] = get[corev1.PersistentVolumeClaim](ctx, s.Client, s.Namespace, s.name("target"))
	errs[3] = s.Client.List(ctx, &pods, client.InNamespace(s.Namespace), client.MatchingLabels{key: s.ID})
	if err := cmp.Or(errs[:]...); err != nil {
		return err
	}
	var source corev1.PersistentVolume
	if err := s.Client.Get(ctx, client.ObjectKeyFromObject(s.source), &source); err != nil {
		return err
	}
	r, err := recordOf(&source)
	if err != nil {
		return err
	} else if r == nil || r.ID != s.ID || r.Phase == done {
		return errors.New("another command has ended this migration")
	}
	s.record, s.source, s.pods = *r, &source, pods.Items
	target := s.Target
	if target == "" && s.targetClaim != nil {
		target = s.targetClaim.Spec.VolumeName
	}
	s.target, err = get[corev1.PersistentVolume](ctx, s.Client, "", target)
	return err
}

// save writes the source with the record. It fails if the source has changed since it was read.
func (s *state) save(ctx context.Context) error {
	text, err := json.Marshal(s.record)
	if err != nil {
		return err
	}
	metav1.SetMetaDataLabel(&s.source.ObjectMeta, key, s.ID)
	metav1.SetMetaDataAnnotation(&s.source.ObjectMeta, key, string(text))
	return s.Client.Update(ctx, s.source)
}

// ErrInUse means that a pod refers to the claim.
var ErrInUse = errors.New("in use")

// checkUnused returns ErrInUse if a pod that matches refers to the claim.
func (m *Migration) checkUnused(ctx context.Context, match func(*corev1.Pod) bool) error {
	var pods corev1.PodList
	if err := m.Client.List(ctx, &pods, client.InNamespace(m.Namespace)); err != nil {
		return err
	}
	for _, pod := range pods.Items {
		i := slices.IndexFunc(pod.Spec.Volumes, func(v corev1.Volume) bool {
			return v.PersistentVolumeClaim != nil && v.PersistentVolumeClaim.ClaimName == m.Claim ||
				v.Ephemeral != nil && pod.Name+"-"+v.Name == m.Claim
		})
		if i < 0 || !match(&pod) {
			continue
		}
		fix := "copy the files out of the running pod, because an ephemeral claim is deleted with it"
		if pod.Spec.Volumes[i].Ephemeral == nil {
			fix = m.howToStop(ctx, &pod)
		}
		return fmt.Errorf("claim %s is %w by pod %s (%s); fix: %s", m.Claim, ErrInUse, pod.Name, pod.Status.Phase, fix)
	}
	return nil
}

func anyPod(*corev1.Pod) bool        { return true }
func scheduled(pod *corev1.Pod) bool { return pod.Spec.NodeName != "" }

func (m *Migration) howToStop(ctx context.Context, pod *corev1.Pod) string {
	switch owner := metav1.GetControllerOf(pod); {
	case pod.DeletionTimestamp != nil:
		return "wait until the pod has terminated"
	case owner == nil || pod.Status.Phase == corev1.PodSucceeded || pod.Status.Phase == corev1.PodFailed:
		return fmt.Sprintf("kubectl -n %s delete pod %s", pod.Namespace, pod.Name)
	case owner.Kind == "StatefulSet":
		return m.howToScaleDown(ctx, owner.Name)
	default:
		return fmt.Sprintf("stop the workload of %s %s", owner.Kind, owner.Name)
	}
}

// howToScaleDown returns the commands that stop the pods of a StatefulSet, and keep its claims.
func (m *Migration) howToScaleDown(ctx context.Context, name string) string {
	scale := fmt.Sprintf("kubectl -n %s scale statefulset %s --replicas=0", m.Namespace, shell.Word(name))
	if set, _ := get[appsv1.StatefulSet](ctx, m.Client, m.Namespace, name); set != nil { // otherwise assume the worst
		if p := set.Spec.PersistentVolumeClaimRetentionPolicy; p == nil || p.WhenScaled != appsv1.DeletePersistentVolumeClaimRetentionPolicyType {
			return scale
		}
	}
	return fmt.Sprintf("keep the StatefulSet from deleting its claims, and scale it down: kubectl -n %s patch statefulset %s -p "+
		`'{"spec":{"persistentVolumeClaimRetentionPolicy":{"whenScaled":"Retain"}}}' && %s`, m.Namespace, shell.Word(name), scale)
}
