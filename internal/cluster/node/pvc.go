package node

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/apipath"
	"github.com/remora-storage/remora/internal/cluster/node/kube"
	"github.com/remora-storage/remora/sidecar/podsocket"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/pvc"
	"github.com/remora-storage/remora/webhook/spec"
)

// admittedClaim is the part of an admitted volume that only a PersistentVolumeClaim has.
type admittedClaim struct {
	podsocket.Claim
	PV string `json:"pv"` // name of the PersistentVolume
	// Since is when the pod became a guest or the owner.
	Since time.Time `json:"since"`
	// Retired means that the pod has handed the volume over, and must not get it back.
	Retired bool `json:"retired,omitempty"`
	// Remote means that the volume is shared across nodes, and the pod is one of its clients.
	Remote bool `json:"remote,omitempty"`
	// ReadOnly means that such a client has requested the claim with readOnly.
	ReadOnly bool `json:"readOnly,omitempty"`
	// Source is the ID of the volume whose snapshot a ReadOnlyMany claim shows.
	Source string `json:"source,omitempty"`
}

// boundClaim is a pod's use of a claim that is bound to one of Remora's PersistentVolumes.
type boundClaim struct {
	pvc.Use
	object *corev1.PersistentVolumeClaim
	pv     string
	handle pvc.Handle
}

// servesClaims reports whether the pod's sidecar was injected for claims.
func servesClaims(pod *corev1.Pod) bool {
	return slices.ContainsFunc(pod.Spec.InitContainers, func(c corev1.Container) bool {
		return c.Name == sidecarName && slices.Contains(c.Args, spec.FlagClaims)
	})
}

// boundClaims returns the pod's claims that belong to Remora, in the order of their Volumes' names.
// Pods take Volumes in that order, so that two pods cannot each hold one and wait for the other.
func (ad *admitter) boundClaims(ctx context.Context, pod *corev1.Pod) (all []boundClaim, _ error) {
	if !servesClaims(pod) || ad.cfg.privileged {
		return nil, nil
	}
	for _, use := range pvc.Uses(pod) {
		c, pv := boundClaim{Use: use, object: &corev1.PersistentVolumeClaim{}}, &corev1.PersistentVolume{}
		found, err := ad.read(ctx, c.object, "v1", "namespaces", pod.Namespace, "persistentvolumeclaims", use.Claim)
		if c.pv = c.object.Spec.VolumeName; found && c.pv != "" {
			found, err = ad.read(ctx, pv, "v1", "persistentvolumes", c.pv)
		}
		switch {
		case errors.Is(err, apipath.ErrInvalid):
			return nil, refuse("VolumeRefused", codes.InvalidArgument, "volume %s: %v; fix: correct the pod's "+
				"claimName, or the claim's volumeName", use.Volume, err)
		case err != nil:
			return nil, unavailable("read claim "+use.Claim, err)
		case !found || pv.Spec.ClaimRef == nil || pv.Spec.ClaimRef.UID != c.object.UID:
			return nil, status.Errorf(codes.FailedPrecondition, "claim %s is not bound yet", use.Claim)
		case !pvc.Ours(pv):
			continue
		}
		if c.handle, err = pvc.Resolve(pv); err != nil {
			return nil, refuse("VolumeRefused", codes.PermissionDenied, "claim %s: %v", use.Claim, err)
		}
		all = append(all, c)
	}
	slices.SortFunc(all, func(a, b boundClaim) int { return cmp.Compare(a.handle.Name, b.handle.Name) })
	return all, nil
}

// read reads the object at a path whose segments a tenant may have chosen. It returns
// apipath.ErrInvalid without a request if one of them is not a name.
func (ad *admitter) read(ctx context.Context, into any, apiVersion string, segments ...string) (found bool, _ error) {
	path, err := apipath.Join(apiVersion, segments...)
	if err != nil {
		return false, err
	}
	return ad.cfg.API.Read(ctx, path, into)
}

// admitClaim grants the pod the Volume of a claim, as its owner or as a guest.
func (ad *admitter) admitClaim(ctx context.Context, id acquirer, pod *corev1.Pod, c boundClaim) (a admitted, err error) {
	for range acquireTries {
		if a, err = ad.tryAdmitClaim(ctx, id, pod, c); !errors.Is(err, kube.ErrConflict) {
			return a, err
		}
	}
	return a, status.Errorf(codes.Unavailable, "take the volume of claim %s: %v", c.Claim, err)
}

// readmit repeats the admission of a guest's claim.
func (ad *admitter) readmit(ctx context.Context, id podID, was admitted) (admitted, error) {
	pod, namespace, err := ad.identify(ctx, id)
	if err != nil {
		return was, err
	}
	claims, err := ad.boundClaims(ctx, pod)
	i := slices.IndexFunc(claims, func(c boundClaim) bool { return c.Volume == was.Volume })
	if i < 0 {
		return was, cmp.Or(err, status.Errorf(codes.FailedPrecondition, "claim %s is no longer bound", was.Claim.Name))
	}
	now, err := ad.admitClaim(ctx, acquirer{podID: id, namespaceUID: string(namespace.UID)}, pod, claims[i])
	if err == nil && (now.Disk != was.Disk || now.Remote != was.Remote) {
		err = refuse("DiskMissing", codes.FailedPrecondition, "the replica of Volume %s was replaced while "+
			"this pod was starting; delete the pod so that its controller recreates it", was.Name)
	}
	return now, err
}

func (ad *admitter) tryAdmitClaim(ctx context.Context, id acquirer, pod *corev1.Pod, c boundClaim) (admitted, error) {
	o, err := ad.volumeOf(ctx, c)
	if err == nil {
		err = checkOperations(o, id.UID)
	}
	if err != nil {
		return admitted{}, err
	}
	v, err := ad.settingsOf(ctx, pod, c, o)
	if err != nil {
		return admitted{}, err
	}
	if o.Spec.ReadOnly || o.Shared() {
		if err := ad.check(ctx, o.Namespace, o, v, false); err != nil {
			return admitted{}, err
		} else if o.Spec.ReadOnly {
			return ad.admitReader(id.podID, pod, c, o, v)
		}
		return ad.admitClient(ctx, id.podID, pod, c, o, v)
	}
	return ad.admitUser(ctx, id, pod, c, o, v)
}

// admitUser makes a pod the owner or a guest of the Volume of a claim.
func (ad *admitter) admitUser(ctx context.Context, id acquirer, pod *corev1.Pod, c boundClaim, o *v1alpha1.VolumeObject, v spec.Volume,
) (admitted, error) {
	why, err := ad.whyRemote(ctx, pod, o, v)
	if err != nil {
		return admitted{}, err
	} else if node := volume.Bound(new(o.Volume())); node != "" && node != ad.cfg.Node && why == "" {
		return admitted{}, ad.elsewhere(o, node)
	} else if err := ad.check(ctx, o.Namespace, o, v, why != ""); err != nil {
		return admitted{}, err
	}
	guest, err := ad.join(ctx, id.podID, pod, c, o)
	if err != nil {
		return admitted{}, err
	} else if guest && o.Status.Remote != (why != "") { // a guest uses whatever mount the owner has
		if why = ""; o.Status.Remote {
			why = "the pod is a guest"
		}
	}
	s, want := &slot{objects: []*v1alpha1.VolumeObject{o}, remote: []string{why}}, []spec.Volume{v}
	disks, err := ad.chooseDisks(ctx, id.Namespace, s, want)
	if err != nil {
		return admitted{}, err
	} else if err := checkDisk(v, disks[0]); err != nil && why == "" {
		return admitted{}, status.Errorf(codes.Internal, "Volume %s: %v", o.Name, err)
	}
	claim := podsocket.NewClaim(v)
	claim.Guest, claim.SkipFSGroup = guest, guest || c.ReadOnly
	granted := admitted{Volume: v.Name, Name: o.Name, Size: o.Spec.Size, Disk: disks[0], Block: v.Mode == spec.ModeBlock,
		Claim: admittedClaim{Claim: claim, PV: c.pv, Since: time.Now()}, StartsEmpty: v.Bucket.From == "",
		Remote: why != "", OwnerSettings: ad.settingsIfRemote(v)}
	if granted.Remote {
		granted.OwnerSettings = ownerSettings(v) // the class of a guest may have changed
	}
	if guest {
		err = ad.recordGuest(ctx, id.podID, o)
	} else if o, err = ad.acquireAs(ctx, id, o, granted, why); errors.Is(err, kube.ErrRefused) {
		ad.disks.returnUnassigned(id.Namespace, want, disks)
	}
	if err != nil {
		return admitted{}, err
	}
	granted.Replica = !granted.Remote && volume.HasMember(new(o.Volume()), ad.cfg.Node)
	return granted, nil
}

// volumeOf returns the Volume that a claim's PersistentVolume names. It never creates one, because a
// bound claim must not get an empty volume.
func (ad *admitter) volumeOf(ctx context.Context, c boundClaim) (*v1alpha1.VolumeObject, error) {
	o, err := ad.readVolume(ctx, c.object.Namespace, c.handle.Name)
	switch {
	case err != nil && !errors.Is(err, kube.ErrNotFound):
		return nil, unavailable("read Volume "+c.handle.Name, err)
	case c.handle.Namespace != c.object.Namespace && (err != nil || !c.handle.Names(o)):
		return nil, refuse("VolumeRefused", codes.PermissionDenied, "claim %s has a PersistentVolume that names a Volume of "+
			"namespace %s, and has not imported it; see the claim's events", c.Claim, c.handle.Namespace)
	case err != nil || !c.handle.Names(o):
		return nil, refuse("VolumeMissing", codes.FailedPrecondition, "claim %s is bound to Volume %s with ID %s, "+
			"which does not exist; refusing to start with an empty volume; fix: kubectl remora undelete -n %s %[3]s, "+
			"or delete the claim to start over", c.Claim, c.handle.Name, c.handle.ID, c.handle.Namespace)
	case o.Labels[pvc.LabelUID] != string(c.object.UID):
		return nil, refuse("VolumeRefused", codes.FailedPrecondition, "Volume %s does not belong to claim %s; the "+
			"controller assigns it unless another PersistentVolume names it: see the claim's events", o.Name, c.Claim)
	case o.Raw() != pvc.Raw(&c.object.Spec):
		return nil, refuse("VolumeRefused", codes.FailedPrecondition, "claim %s has another volumeMode than Volume %s, which cannot "+
			"be converted; fix: retain the PersistentVolume, and recreate it and the claim with volumeMode: %s", c.Claim, o.Name, *pvc.ModeOf(o))
	case o.Raw() != c.Device: // the kubelet would never start the pod, which would keep the volume from others
		return nil, refuse("VolumeRefused", codes.InvalidArgument, "claim %s has volumeMode %s; fix: list volume %s in volumeDevices "+
			"for Block, and in volumeMounts for Filesystem", c.Claim, *pvc.ModeOf(o), c.Volume)
	}
	return o, nil
}

// settingsOf returns the volume that the pod's sidecar serves for a claim.
func (ad *admitter) settingsOf(ctx context.Context, pod *corev1.Pod, c boundClaim, o *v1alpha1.VolumeObject) (spec.Volume, error) {
	class, err := ad.class(ctx, o.Spec.Class)
	if err != nil {
		return spec.Volume{}, err
	}
	class.MinSize, class.MaxSize = spec.MinSize, spec.MaxSize // the limits applied when the size was set
	v, problems := spec.SettingsOf(o, c.object.Annotations).Volume(c.Volume, spec.Classes{class.Name: class}, class.Name)
	if len(problems) > 0 {
		return v, refuse("VolumeRefused", codes.FailedPrecondition, "claim %s: %v", c.Claim, problems[0])
	}
	v.Claim, v.Bucket.Lazy, v.Bucket.ReadOnly = c.Claim, volume.ActivityOf(o).Origin.Volume != "", o.Spec.ReadOnly
	return v, ad.checkIDMap(pod, []spec.Volume{v})
}
