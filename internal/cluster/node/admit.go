package node

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/internal/cluster/node/internal/replicas"
	"github.com/remora-storage/remora/internal/cluster/node/kube"
	"github.com/remora-storage/remora/internal/fsgroup"
	"github.com/remora-storage/remora/sidecar/podsocket"
	"github.com/remora-storage/remora/webhook/spec"
)

// sidecarName is the injected container's name (webhook.ContainerName).
const sidecarName = "remora"

// A namespace opts in to Remora by setting injectionLabel to injectionOn.
const (
	injectionLabel = spec.Domain + "/injection"
	injectionOn    = "enabled"
)

// admitted is a volume that a pod has been granted.
type admitted struct {
	Volume string `json:"volume"` // the volume's name in the pod spec
	Name   string `json:"name"`   // name of the Volume object
	// Size is the larger of the pod's request and the Volume's size, in bytes.
	Size  int64  `json:"size"`
	Disk  string `json:"disk"`            // name of the disk directory
	Local bool   `json:"local,omitempty"` // uses engine local, which has no sidecar
	Block bool   `json:"block,omitempty"` // uses block mode
	// DeclinedSize is the larger size that the pod has requested, if a replica's disk cannot promise that.
	DeclinedSize int64 `json:"declinedSize,omitempty"`
	// Replica is true if the Volume already has a replica in Disk. The directory must then exist,
	// and is never created.
	Replica bool          `json:"replica"`
	Claim   admittedClaim `json:"claim,omitzero"` // zero for an annotated volume
	// StartsEmpty is true if the pod names no snapshot to restore the volume from. It is false in the
	// state of an older plugin, whose pod may be in the middle of a restore.
	StartsEmpty bool `json:"startsEmpty,omitempty"`
	// Remote means that the pod, or the pod whose guest it is, has a remote mount of a volume that is not
	// shared across nodes. OwnerSettings is not empty if it may get one.
	Remote        bool   `json:"remote,omitempty"`
	OwnerSettings string `json:"ownerSettings,omitempty"`
	// Settings is what the sidecar's arguments say about an annotated volume. A stand-in needs it after
	// the pod is gone.
	Settings podsocket.Claim `json:"settings,omitzero"`
}

// admission describes the volumes that a pod has been granted. It is immutable.
type admission struct {
	Volumes []admitted `json:"volumes"`
	// User is the UID that the sidecar runs as. Zero means SidecarUID.
	User int `json:"user,omitempty"`
	// UserNamespace is true if the pod has hostUsers: false.
	UserNamespace bool `json:"userNamespace,omitempty"`
	// FSGroup is the pod's fsGroup, which the plugin applies to volumes of engine local.
	FSGroup fsgroup.Rule `json:"fsGroup,omitzero"`
}

// user returns the UID that must own the sidecar's socket and disk directories.
func (a *admission) user() int {
	if a == nil || a.User == 0 {
		return SidecarUID
	}
	return a.User
}

// userOf returns the UID that the pod's sidecar runs as, or 0 if the pod does not set one. The
// field is immutable. It is set by the webhook, or by a platform that gives each namespace its own
// UID range.
func userOf(pod *corev1.Pod) int {
	if i := slices.IndexFunc(pod.Spec.InitContainers, func(c corev1.Container) bool { return c.Name == sidecarName }); i >= 0 {
		if sc := pod.Spec.InitContainers[i].SecurityContext; sc != nil && sc.RunAsUser != nil {
			return int(*sc.RunAsUser)
		}
	}
	if sc := pod.Spec.SecurityContext; sc != nil && sc.RunAsUser != nil {
		return int(*sc.RunAsUser)
	}
	return 0
}

func fsGroupOf(pod *corev1.Pod) fsgroup.Rule {
	sc := pod.Spec.SecurityContext
	if sc == nil || sc.FSGroup == nil {
		return fsgroup.Rule{}
	}
	rule := fsgroup.Rule{GID: uint32(*sc.FSGroup), Policy: fsgroup.Always}
	if sc.FSGroupChangePolicy != nil {
		rule.Policy = fsgroup.Policy(*sc.FSGroupChangePolicy)
	}
	return rule
}

func (a *admission) find(match func(admitted) bool) (admitted, bool) {
	if a == nil {
		return admitted{}, false
	}
	if i := slices.IndexFunc(a.Volumes, match); i >= 0 {
		return a.Volumes[i], true
	}
	return admitted{}, false
}

func (a *admission) byVolume(volume string) (admitted, bool) {
	return a.find(func(v admitted) bool { return v.Volume == volume })
}

func (a *admission) byName(name string) (admitted, bool) {
	return a.find(func(v admitted) bool { return v.Name == name })
}

// disks returns the distinct disk directories that the pod's sidecar serves.
func (a *admission) disks() []string {
	var names []string
	for _, v := range a.Volumes {
		if !v.Local && !v.diskless() && !v.Remote && !slices.Contains(names, v.Disk) {
			names = append(names, v.Disk)
		}
	}
	return names
}

// refusal is an admission error that is also reported to the pod's owner as an event.
type refusal struct {
	reason      string // the event's reason
	err         error  // carries a gRPC status code
	terminating bool   // the volume's current pod is being deleted, so a retry may succeed
	brief       bool   // the cause usually ends within a minute
}

func (r *refusal) Error() string { return r.err.Error() }
func (r *refusal) Unwrap() error { return r.err }

// GRPCStatus returns the status that is sent to the kubelet.
func (r *refusal) GRPCStatus() *status.Status { return status.Convert(r.err) }

func refuse(reason string, code codes.Code, format string, args ...any) error {
	return &refusal{reason: reason, err: status.Errorf(code, format, args...)}
}

// unavailable wraps a failed API server request as a gRPC Unavailable error.
func unavailable(what string, err error) error {
	return status.Errorf(codes.Unavailable, "%s: %v", what, err)
}

// admitter decides which volumes a pod may use, and acquires their Volume objects for the pod.
type admitter struct {
	cfg      *Config
	events   *eventRecorder
	disks    *diskDirs
	pods     *podTable
	replicas *replicas.Service // nil without Config.Cluster
	quit     chan struct{}     // closed at shutdown, to end waits for a terminating pod
	waits    writeBackWaits
}

// identify reads the pod and its namespace from the API server. It rejects a pod that does not
// match the kubelet's request, or whose namespace has not opted in.
func (ad *admitter) identify(ctx context.Context, id podID) (*corev1.Pod, *corev1.Namespace, error) {
	pod, err := ad.cfg.API.Pod(ctx, id.Namespace, id.Name)
	switch {
	case errors.Is(err, kube.ErrNotFound):
		return nil, nil, status.Errorf(codes.FailedPrecondition, "pod %s/%s does not exist", id.Namespace, id.Name)
	case err != nil:
		return nil, nil, unavailable("read the pod", err)
	case string(pod.UID) != id.UID:
		return nil, nil, status.Errorf(codes.FailedPrecondition, "pod %s/%s now has UID %s, not %s",
			id.Namespace, id.Name, pod.UID, id.UID)
	case pod.Spec.NodeName != ad.cfg.Node:
		return nil, nil, status.Errorf(codes.PermissionDenied, "pod %s/%s is scheduled on node %q, not on this node (%q)",
			id.Namespace, id.Name, pod.Spec.NodeName, ad.cfg.Node)
	}
	ns, err := ad.cfg.API.Namespace(ctx, id.Namespace)
	if err != nil {
		return nil, nil, unavailable("read the namespace", err)
	}
	if ns.Labels[injectionLabel] != injectionOn {
		return nil, nil, refuse("NotOptedIn", codes.PermissionDenied, "namespace %s does not have the label %s=%s, "+
			"so its pods cannot use Remora volumes; fix: kubectl label namespace %[1]s %[2]s=%[3]s",
			id.Namespace, injectionLabel, injectionOn)
	}
	return pod, ns, nil
}

// admit determines which volumes a pod may use, and acquires them for the pod.
func (ad *admitter) admit(ctx context.Context, id podID) (*admission, error) {
	pod, namespace, err := ad.identify(ctx, id)
	if err != nil {
		return nil, err
	}
	want := wanted
	if ad.cfg.privileged {
		want = func(pod *corev1.Pod) ([]spec.Volume, error) { return injected(pod, "privileged") }
	}
	volumes, err := want(pod)
	if err != nil {
		return nil, refuse("NotInjected", codes.FailedPrecondition,
			"pod %s/%s %v: the Remora webhook did not inject the pod, or the pod was modified afterwards; "+
				"delete the pod so that its controller recreates it", id.Namespace, id.Name, err)
	}
	// Check this first, because creating a Volume ties the pod to this node.
	if err := ad.checkIDMap(pod, volumes); err != nil {
		return nil, err
	}
	claims, err := ad.boundClaims(ctx, pod)
	if err != nil {
		return nil, err
	}
	by := acquirer{podID: id, pod: pod, namespace: namespace, namespaceUID: string(namespace.UID)}
	a, err := ad.admitAnnotated(ctx, by, pod, volumes)
	if err != nil {
		return nil, err
	}
	for _, c := range claims {
		v, err := ad.admitClaim(ctx, by, pod, c)
		if err != nil {
			return nil, err
		}
		a.Volumes = append(a.Volumes, v)
	}
	if !ad.cfg.privileged {
		a.User, a.UserNamespace, a.FSGroup = userOf(pod), spec.UserNamespace(&pod.Spec), fsGroupOf(pod)
	}
	return a, nil
}

// admitAnnotated acquires the volumes that the pod's annotations request.
func (ad *admitter) admitAnnotated(ctx context.Context, by acquirer, pod *corev1.Pod, volumes []spec.Volume) (*admission, error) {
	if len(volumes) == 0 {
		return &admission{}, nil
	}
	slots, workload, err := ad.slots(ctx, pod, volumes)
	if err != nil {
		return nil, err
	}
	by.workload, by.replacedClaims = workload, spec.ReplacedClaims(&pod.ObjectMeta)
	return ad.acquire(ctx, by, slots, volumes)
}

// predecessorTimeout is how long a publish call waits for the volume's previous pod to terminate.
// Waiting is faster than failing: the kubelet allows a call 2 minutes, but backs off exponentially,
// up to 2 minutes, after each failure.
const predecessorTimeout = time.Minute

// admitWithRetry calls admit, and retries while the volume's previous pod is terminating, or the
// refusal is brief.
func (ad *admitter) admitWithRetry(ctx context.Context, id podID) (*admission, error) {
	ctx, cancel := context.WithTimeout(ctx, predecessorTimeout)
	defer cancel()
	retry := backoff.Exponential{First: 25 * time.Millisecond, Max: time.Second} // a grant usually takes less
	for {
		a, err := ad.admit(ctx, id)
		var why *refusal
		if !errors.As(err, &why) || !why.terminating && !why.brief {
			return a, err
		}
		select {
		case <-ad.quit:
			return nil, err
		case <-ctx.Done():
			if why.brief {
				return nil, err
			}
			return nil, refuse(why.reason, codes.FailedPrecondition, "%s; the previous pod is terminating but "+
				"still existed after %v: check why its containers have not stopped",
				status.Convert(why.err).Message(), predecessorTimeout)
		case <-time.After(retry.Next()):
		}
	}
}

// slots returns the candidate slots of a pod. A slot is the suffix of the Volume name
// "<volume>-<slot>". A pod with a stable identity has exactly one slot. Pods with generated names
// share the numbered slots of their workload.
func (ad *admitter) slots(ctx context.Context, pod *corev1.Pod, volumes []spec.Volume) (_ []string, workload string, _ error) {
	names := make([]string, len(volumes))
	for i, v := range volumes {
		names[i] = v.Name
	}
	owners := spec.Owners{API: ad.cfg.API}
	slot, err := owners.Slot(ctx, pod, names)
	if err == nil && slot.Name != "" {
		return []string{slot.Name}, workloadOf(pod, slot), nil
	}
	replicas := 1
	if err == nil {
		replicas, err = owners.Replicas(ctx, pod.Namespace, slot)
	}
	var problem spec.Problem
	switch {
	case errors.As(err, &problem):
		return nil, "", refuse("VolumeRefused", codes.FailedPrecondition, "pod %s/%s: %v", pod.Namespace, pod.Name, problem)
	case errors.Is(err, spec.ErrOwnerGone):
		return nil, "", status.Error(codes.FailedPrecondition, err.Error())
	case err != nil:
		return nil, "", unavailable("read the pod's owner", err)
	}
	var slots []string
	for i := range min(max(replicas, 1), maxSlots) {
		slots = append(slots, slot.Workload+"-"+strconv.Itoa(i))
	}
	return slots, workloadOf(pod, slot), nil
}

// maxSlots limits how many of a workload's slots are examined for one pod.
const maxSlots = 1000

// workloadOf returns the pod's workload as KIND/NAME, or "" unless the workload is certainly of a
// built-in Kubernetes kind.
func workloadOf(pod *corev1.Pod, slot spec.Slot) string {
	if len(pod.OwnerReferences) == 0 {
		return "Pod/" + pod.Name
	}
	by := metav1.GetControllerOf(pod)
	switch {
	case by == nil || by.APIVersion != "apps/v1" && by.APIVersion != "batch/v1":
		return ""
	case by.Kind == "ReplicaSet" && by.Name == slot.Workload+"-"+pod.Labels["pod-template-hash"]:
		return "Deployment/" + slot.Workload
	case by.Kind == "ReplicaSet":
		return ""
	case by.Kind == "Job" && by.Name != slot.Workload:
		return "CronJob/" + slot.Workload
	}
	return by.Kind + "/" + by.Name
}
