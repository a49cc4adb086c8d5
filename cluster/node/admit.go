package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cluster/node/copies"
	"github.com/remora-storage/remora/cluster/node/kube"
	"github.com/remora-storage/remora/internal/fsgroup"
	"github.com/remora-storage/remora/webhook/spec"
)

// sidecarName is the injected container's name (webhook.ContainerName).
const sidecarName = "remora"

// injectionLabel opts a namespace in.
const (
	injectionLabel = spec.Domain + "/injection"
	injectionOn    = "enabled"
)

// admitted is a volume that a pod may have.
type admitted struct {
	Volume string `json:"volume"`          // the pod's name for it
	Name   string `json:"name"`            // of the Volume object
	Size   int64  `json:"size"`            // bytes: what the pod asks for, or the Volume's if that is more
	Disk   string `json:"disk"`            // disk directory
	Local  bool   `json:"local,omitempty"` // of engine local: no sidecar serves it
	Block  bool   `json:"block,omitempty"` // of mode block
	// Replica says that the Volume has a replica there: then the directory must be there, and is never made.
	Replica bool `json:"replica"`
}

// admission is what a pod may have. It never changes.
type admission struct {
	Volumes []admitted `json:"volumes"`
	// User is as whom the sidecar runs; 0: SidecarUID.
	User int `json:"user,omitempty"`
	// UserNamespace says that the pod has hostUsers: false.
	UserNamespace bool `json:"userNamespace,omitempty"`
	// FSGroup is the pod's fsGroup, which the plugin applies to volumes of engine local.
	FSGroup fsgroup.Rule `json:"fsGroup,omitzero"`
}

// user is the owner of what the sidecar gets.
func (a *admission) user() int {
	if a == nil || a.User == 0 {
		return SidecarUID
	}
	return a.User
}

// userOf reads as whom the pod's sidecar runs, which cannot be changed in a pod: the injector's choice, or that of a platform that gives each namespace users
// of its own.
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

// disks are the disk directories that the pod's sidecar serves, each once.
func (a *admission) disks() []string {
	var names []string
	for _, v := range a.Volumes {
		if !v.Local && !slices.Contains(names, v.Disk) {
			names = append(names, v.Disk)
		}
	}
	return names
}

// refusal is an admission that failed for a reason that the pod's owner can read in an event.
type refusal struct {
	reason      string // of the event
	err         error  // with a gRPC code
	terminating bool   // it is for a pod that is leaving
}

func (r *refusal) Error() string { return r.err.Error() }
func (r *refusal) Unwrap() error { return r.err }

// GRPCStatus is what the kubelet gets.
func (r *refusal) GRPCStatus() *status.Status { return status.Convert(r.err) }

func refuse(reason string, code codes.Code, format string, args ...any) error {
	return &refusal{reason: reason, err: status.Errorf(code, format, args...)}
}

// away is an answer that the API server did not give.
func unavailable(what string, err error) error {
	return status.Errorf(codes.Unavailable, "%s: %v", what, err)
}

// admitter decides which volumes a pod may use, and claims their Volume objects for the pod.
type admitter struct {
	cfg    *Config
	events *eventRecorder
	disks  *diskDirs
	copies *copies.Service // nil without Config.Cluster
	quit   chan struct{}   // closed at shutdown, to end waits for a terminating pod
}

// identify asks the API server who the pod is, and refuses one that is not what the kubelet or its author say.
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

// injected reads what the injector wrote into the sidecar's arguments, which cannot be changed in a pod.
func injected(pod *corev1.Pod, mode string) ([]spec.Volume, error) {
	i := slices.IndexFunc(pod.Spec.InitContainers, func(c corev1.Container) bool { return c.Name == sidecarName })
	if i < 0 {
		return nil, errors.New("has no init container " + sidecarName)
	}
	c := &pod.Spec.InitContainers[i]
	if c.RestartPolicy == nil || *c.RestartPolicy != corev1.ContainerRestartPolicyAlways {
		return nil, fmt.Errorf("init container %s is missing restartPolicy: Always; "+
			"another webhook probably removed it", sidecarName)
	}
	if len(c.Args) == 0 || c.Args[0] != "sidecar" || !slices.Contains(c.Args, "--mode="+mode) {
		return nil, fmt.Errorf("init container %s is not a sidecar in mode %s", sidecarName, mode)
	}
	var volumes []spec.Volume
	for _, arg := range c.Args {
		flag, ok := cutFlag(arg, "volume")
		if !ok {
			continue
		}
		v, err := spec.ParseVolumeFlag(flag)
		if err != nil {
			return nil, fmt.Errorf("init container %s: %w", sidecarName, err)
		}
		if slices.ContainsFunc(volumes, func(o spec.Volume) bool { return o.Name == v.Name }) {
			return nil, fmt.Errorf("init container %s lists volume %q twice", sidecarName, v.Name)
		}
		v.Bucket = spec.BucketUsesOf(pod)[v.Name]
		volumes = append(volumes, v)
	}
	if len(volumes) == 0 {
		return nil, fmt.Errorf("init container %s has no --volume argument", sidecarName)
	}
	return volumes, nil
}

// wanted is what the pod's sidecar serves, and its volumes of engine local. Both are parts of a pod that cannot be changed.
func wanted(pod *corev1.Pod) ([]spec.Volume, error) {
	var volumes []spec.Volume
	served := false
	for i := range pod.Spec.Volumes {
		v := &pod.Spec.Volumes[i]
		if v.CSI == nil || v.CSI.Driver != Driver {
			continue
		}
		if a := v.CSI.VolumeAttributes; Kind(a[attrKind]) == KindLocal {
			size, err := strconv.ParseInt(a[attrSize], 10, 64)
			if err != nil || size <= 0 || a[attrClass] == "" {
				return nil, fmt.Errorf("has a local volume %q with an invalid class or size (class %q, size %q)",
					v.Name, a[attrClass], a[attrSize])
			}
			volumes = append(volumes, spec.Volume{Name: v.Name, Class: a[attrClass], Size: size, Replicas: 1, Engine: v1alpha1.EngineLocal})
			continue
		}
		served = true
	}
	if !served {
		if len(volumes) == 0 {
			return nil, errors.New("has no volumes that use the CSI driver " + Driver)
		}
		return volumes, nil
	}
	by, err := injected(pod, "node")
	if err != nil {
		return nil, err
	}
	for _, v := range by {
		if slices.ContainsFunc(volumes, func(o spec.Volume) bool { return o.Name == v.Name }) {
			return nil, fmt.Errorf("lists volume %q twice", v.Name)
		}
	}
	return append(by, volumes...), nil
}

func cutFlag(arg, name string) (string, bool) {
	prefix := "--" + name + "="
	if len(arg) < len(prefix) || arg[:len(prefix)] != prefix {
		return "", false
	}
	return arg[len(prefix):], true
}

// admit finds out what a pod may have, and claims it.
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
	if err := ad.checkIDMap(pod, volumes); err != nil { // before a new Volume ties the pod to this node
		return nil, err
	}
	slots, workload, err := ad.slots(ctx, pod, volumes)
	if err != nil {
		return nil, err
	}
	a, err := ad.claim(ctx, claimant{id, workload, string(namespace.UID), spec.ReplacedClaims(&pod.ObjectMeta)}, slots, volumes)
	if err == nil && !ad.cfg.privileged {
		a.User, a.UserNamespace, a.FSGroup = userOf(pod), spec.UserNamespace(&pod.Spec), fsGroupOf(pod)
	}
	return a, err
}

// leaveTime is how long a pod's volumes wait for a predecessor that is leaving. The kubelet's call may last 2 minutes; where it fails, the next one
// comes after a pause that doubles each time, up to 2 minutes.
const predecessorTimeout = time.Minute

// admitNext is admit, and waits for a predecessor of the pod that is being deleted.
func (ad *admitter) admitWithRetry(ctx context.Context, id podID) (*admission, error) {
	ctx, cancel := context.WithTimeout(ctx, predecessorTimeout)
	defer cancel()
	pause := minBackoff
	for {
		a, err := ad.admit(ctx, id)
		var why *refusal
		if !errors.As(err, &why) || !why.terminating {
			return a, err
		}
		select {
		case <-ad.quit:
			return nil, err
		case <-ctx.Done():
			return nil, refuse(why.reason, codes.FailedPrecondition, "%s; the previous pod is terminating but "+
				"still existed after %v: check why its containers have not stopped",
				status.Convert(why.err).Message(), predecessorTimeout)
		case <-time.After(pause):
			pause = min(2*pause, time.Second)
		}
	}
}

// slots are the names that the pod's volumes may have behind "<volume>-": the pod's own, or, where pods come and go under names of their own,
// those that its workload gives them one after another.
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

// maxSlots bounds how many Volumes of a workload are looked at for one pod.
const maxSlots = 1000

// workloadOf is KIND/NAME of what makes a pod, where that is surely one of Kubernetes' own kinds; else "".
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
