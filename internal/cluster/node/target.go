package node

import (
	"path/filepath"
	"regexp"
	"strings"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/remora-storage/remora/volume/pvc"
)

// Kind is the type of a pod's inline CSI volume.
type Kind string

// The kinds of inline volumes.
const (
	KindMount Kind = "mount" // a volume that the sidecar serves
	KindDisks Kind = "disks" // the sidecar's disk directories and socket
	KindLocal Kind = "local" // a directory of the node's disk
	kindClaim Kind = "claim" // not an inline volume, but a PersistentVolume
)

// disksVolume is the only pod volume that may be of kind disks.
const disksVolume = "remora-disks"

// These are the attributes of an inline volume, and the keys that the kubelet adds
// (podInfoOnMount). The kubelet's values override any that the pod sets.
const (
	attrKind   = "kind"
	attrVolume = "volume"
	attrClass  = "class"
	attrSize   = "size"

	infoName      = "csi.storage.k8s.io/pod.name"
	infoNamespace = "csi.storage.k8s.io/pod.namespace"
	infoUID       = "csi.storage.k8s.io/pod.uid"
	infoEphemeral = "csi.storage.k8s.io/ephemeral"
)

// target is a parsed CSI target path:
// <kubelet>/pods/<uid>/volumes/kubernetes.io~csi/<volume>/mount. For a claim, <volume> is the name
// of the PersistentVolume. That of a raw device is the file <kubelet>/<devicesDir>/<volume>/<uid>.
type target struct {
	path   string
	parent string // relative to the kubelet's directory
	uid    string
	volume string
	raw    bool
}

const devicesDir = "plugins/kubernetes.io/csi/volumeDevices/publish"

// targetName is the last element of the target path of a file system.
const targetName = "mount"

var podUID = regexp.MustCompile(`^[0-9A-Za-z][0-9A-Za-z-]{0,127}$`)

func (c *Config) parseTarget(path string) (target, error) {
	bad := func(why string) (target, error) {
		return target{}, status.Errorf(codes.InvalidArgument, "target path %q: %s", path, why)
	}
	rel, ok := strings.CutPrefix(path, c.KubeletDir+"/")
	if !ok {
		return bad("is not below the kubelet's directory " + c.KubeletDir + "; set --kubelet-dir to the kubelet's --root-dir")
	}
	t := target{path: path, parent: filepath.Dir(rel)}
	device, raw := strings.CutPrefix(rel, devicesDir+"/")
	switch parts := strings.Split(rel, "/"); {
	case raw:
		t.volume, t.uid, t.raw = strings.Cut(device, "/")
	case len(parts) != 6 || parts[0] != "pods" || parts[2] != "volumes" || parts[3] != "kubernetes.io~csi" || parts[5] != targetName:
		return bad("is not pods/<uid>/volumes/kubernetes.io~csi/<volume>/mount")
	default:
		t.uid, t.volume = parts[1], parts[4]
	}
	if !podUID.MatchString(t.uid) {
		return bad("contains an invalid pod UID")
	}
	if len(validation.IsDNS1123Subdomain(t.volume)) > 0 {
		return bad("contains an invalid volume name")
	}
	return t, nil
}

// podID identifies a pod, as reported by the kubelet.
type podID struct{ Namespace, Name, UID string }

// request is a validated NodePublishVolumeRequest.
type request struct {
	pod    podID
	target target
	kind   Kind
	class  string
	size   string
}

// parsePublish validates a request for an inline volume as far as is possible without the API
// server.
func (c *Config) parsePublish(r *csi.NodePublishVolumeRequest) (request, error) {
	q, err := c.parseRequest(r, Driver)
	a := r.GetVolumeContext()
	switch {
	case err != nil:
		return q, err
	case a[infoEphemeral] != "true":
		return q, status.Errorf(codes.InvalidArgument, "driver %s supports only inline volumes (csi: in a pod spec), "+
			"not PersistentVolumes, which use driver %s", Driver, pvc.Driver)
	case r.GetReadonly():
		return q, status.Errorf(codes.InvalidArgument,
			"volume %q: readOnly is not supported on the volume; set it in the container's volumeMounts", q.target.volume)
	}
	q.kind, q.class, q.size = Kind(a[attrKind]), a[attrClass], a[attrSize]
	return q, q.checkAttributes(a)
}

// parseRequest validates the parts of a request that both drivers have in common.
func (c *Config) parseRequest(r *csi.NodePublishVolumeRequest, driver string) (request, error) {
	t, err := c.parseTarget(r.GetTargetPath())
	if err != nil {
		return request{}, err
	}
	a := r.GetVolumeContext()
	q := request{target: t, pod: podID{Namespace: a[infoNamespace], Name: a[infoName], UID: a[infoUID]}}
	bad := func(format string, args ...any) (request, error) {
		return request{}, status.Errorf(codes.InvalidArgument, format, args...)
	}
	switch device := r.GetVolumeCapability().GetBlock() != nil; {
	case q.pod.Name == "" || q.pod.Namespace == "" || q.pod.UID == "":
		return bad("the request has no pod information: CSIDriver %s needs podInfoOnMount: true", driver)
	case len(validation.IsDNS1123Label(q.pod.Namespace)) > 0 || len(validation.IsDNS1123Subdomain(q.pod.Name)) > 0:
		return bad("invalid pod name %q or namespace %q", q.pod.Name, q.pod.Namespace)
	case q.pod.UID != t.uid:
		return bad("target path %q belongs to pod %s, not to %s", t.path, t.uid, q.pod.UID)
	case device && driver != pvc.Driver:
		return bad("volumes of driver %s are file systems, not block devices", driver)
	case device != t.raw:
		return bad("target path %q does not match the access type; block devices are published below %s", t.path, devicesDir)
	}
	return q, nil
}

// checkAttributes rejects inconsistent volume attributes. The pod's author controls the attributes,
// so they only express a request and never grant access.
func (q *request) checkAttributes(a map[string]string) error {
	known := map[Kind]string{KindMount: " kind volume ", KindDisks: " kind ", KindLocal: " kind volume class size "}[q.kind]
	if known == "" {
		return status.Errorf(codes.InvalidArgument, "volume %q: invalid attribute kind=%q; "+
			"allowed: mount, disks, local (the webhook sets it)", q.target.volume, q.kind)
	}
	for key := range a {
		if !strings.HasPrefix(key, "csi.storage.k8s.io/") && !strings.Contains(known, " "+key+" ") {
			return status.Errorf(codes.InvalidArgument, "volume %q: unknown attribute %q; allowed for kind %s:%s", q.target.volume, key, q.kind, known)
		}
	}
	want := q.target.volume
	if q.kind == KindDisks {
		if want != disksVolume {
			return status.Errorf(codes.InvalidArgument, "volume %q: only %s may be of kind disks", want, disksVolume)
		}
		return nil
	}
	if a[attrVolume] != want || strings.HasPrefix(want, "remora-") {
		return status.Errorf(codes.InvalidArgument, "volume %q: invalid attribute volume=%q; "+
			"allowed: the volume's own name, which must not begin with remora-", want, a[attrVolume])
	}
	return nil
}
