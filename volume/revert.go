package volume

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// RevertRequest is the value of v1alpha1.AnnotationRevert.
type RevertRequest struct {
	Target string // the name of a snapshot, or a time in RFC 3339
	Number int
}

// String returns TARGET/N.
func (r RevertRequest) String() string { return r.Target + "/" + strconv.Itoa(r.Number) }

// ParseRevertRequest is the inverse of RevertRequest.String.
func ParseRevertRequest(text string) (RevertRequest, error) {
	target, number, _ := strings.Cut(text, "/")
	n, err := strconv.Atoi(number)
	_, notTime := time.Parse(time.RFC3339Nano, target)
	if r := (RevertRequest{target, n}); err == nil && n > 0 && (notTime == nil || len(validation.IsDNS1123Subdomain(target)) == 0) {
		return r, nil
	}
	return RevertRequest{}, fmt.Errorf("invalid %s %.100q; allowed: SNAPSHOT/N, or TIME/N with a time such as "+
		"2026-03-01T14:05:00Z; fix: use kubectl remora snapshot revert", v1alpha1.AnnotationRevert, text)
}

// SetReverts records how many requests to revert a volume have been handled.
func SetReverts(o *v1alpha1.VolumeObject, n int) {
	if o.Status.Reverts = n; n > 0 {
		metav1.SetMetaDataAnnotation(&o.ObjectMeta, v1alpha1.AnnotationReverts, strconv.Itoa(n))
	}
}

// Users returns the pods that a Volume names as its owner, guests and clients. They may have ended.
func Users(o *v1alpha1.VolumeObject) []v1alpha1.Guest {
	all := append([]v1alpha1.Guest{{Pod: o.Status.OwnerPod, UID: o.Status.OwnerUID}}, o.Status.Guests...)
	for _, c := range o.Status.Clients {
		all = append(all, v1alpha1.Guest{Pod: c.Pod, UID: c.UID})
	}
	return slices.DeleteFunc(all, func(g v1alpha1.Guest) bool { return g.Pod == "" })
}

// RevertPrecedes reports whether a and b describe the same revert, and a has an earlier phase. Failed
// precedes Writing, because a revert that has begun to write must be completed.
func RevertPrecedes(a, b *v1alpha1.RevertStatus) bool {
	phases := []v1alpha1.RevertPhase{v1alpha1.RevertWaiting, v1alpha1.RevertSaving, v1alpha1.RevertVerifying,
		v1alpha1.RevertFailed, v1alpha1.RevertWriting, v1alpha1.RevertSucceeded}
	return a.ID == b.ID && slices.Index(phases, a.Phase) < slices.Index(phases, b.Phase)
}

// HasUnfinishedRevert reports whether a revert is in progress, or whether the annotation requests the next one.
func HasUnfinishedRevert(o *v1alpha1.VolumeObject, annotation string) bool {
	request, invalid := ParseRevertRequest(annotation)
	return ActivityOf(o).Is(Reverting) || invalid == nil && request.Number == o.Reverts()+1
}

// revertBehind is the part of Behind that concerns reverts. The generation is not enough, because the
// repair by a node with an outdated record increases it too.
func revertBehind(o, seen *v1alpha1.VolumeObject) bool {
	return o.Reverts() < seen.Reverts() || RevertPrecedes(&o.Status.Revert, &seen.Status.Revert)
}

// restoreRevert is the part of Restore that keeps a revert from being repeated or left unfinished.
func restoreRevert(o, seen *v1alpha1.VolumeObject) {
	older := o.Status.Epoch < seen.Status.Epoch || o.Status.Generation < seen.Status.Generation || revertBehind(o, seen)
	if s := &seen.Status.Revert; older && s.Phase != "" && !RevertPrecedes(s, &o.Status.Revert) {
		o.Status.Revert = *s.DeepCopy()
	}
	SetReverts(o, max(o.Reverts(), seen.Reverts()))
}

// DiscardRevert ends any revert of a volume that gives up its replicas.
func DiscardRevert(o *v1alpha1.VolumeObject) {
	o.Status.Revert = v1alpha1.RevertStatus{Message: "the volume was demoted"}
}
