package webhook

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	kjson "k8s.io/apimachinery/pkg/util/json"

	"github.com/remora-storage/remora/volume/pvc"
	"github.com/remora-storage/remora/webhook/spec"
)

// Dev mode has no provisioner. Instead, each claim of a Remora StorageClass is turned into the pod
// annotations that request the same volume.

// shippedStorageClass is the StorageClass that Remora's manifests define.
const shippedStorageClass = "remora"

// shippedSharedClass is the StorageClass that they define for ReadWriteMany claims.
const shippedSharedClass = "remora-shared"

// shippedBlockClass is the StorageClass that they define for block-backed volumes.
const shippedBlockClass = "remora-block"

// decodeInto decodes a node, and reports whether that succeeded. Invalid claims and StorageClasses
// are left for Kubernetes to reject.
func decodeInto[T any](n *yaml.Node, into *T) bool {
	if n == nil {
		return false
	}
	data, err := toJSONFor(into, n)
	return err == nil && kjson.Unmarshal(data, into) == nil
}

// readStorageClasses records the StorageClasses of the input.
func (in *injector) readStorageClasses(docs []*document) {
	for _, d := range docs {
		for _, o := range objects(d.root) {
			if sc := (storagev1.StorageClass{}); o.kind == "StorageClass" && d.err == nil && decodeInto(o.node, &sc) {
				in.storageClasses[sc.Name] = sc
			}
		}
	}
}

// podClaim is a claim, or a claim template, that provides a pod volume.
type podClaim struct {
	volume string
	node   *yaml.Node
	name   string // empty for a template, from which each pod gets its own claim
}

// podClaims returns the object's claim templates, and those of its claims that are in the input.
// Generic ephemeral volumes are left out, because dev mode keeps a volume when its pod is deleted.
func (w *work) podClaims(pod *yaml.Node) (all []podClaim) {
	templates := claims(w.node)
	for i, name := range templates {
		all = append(all, podClaim{volume: name, node: get(w.node, "spec", claimTemplates).Content[i]})
	}
	for _, v := range cmp.Or(get(pod, "spec", "volumes"), &yaml.Node{}).Content {
		c := podClaim{volume: text(v, "name"), name: text(v, "persistentVolumeClaim", "claimName")}
		c.node = w.claimObjects[text(w.node, "metadata", "namespace")+"/"+c.name]
		if c.name != "" && !slices.Contains(templates, c.volume) {
			all = append(all, c)
		}
	}
	return all
}

// annotateClaims adds the annotations for the object's claims to its pod template. It leaves alone
// the volumes that the pod's own annotations list.
func (w *work) annotateClaims() {
	pod := get(w.node, w.kind.template...)
	if pod == nil || pod.Kind != yaml.MappingNode || text(pod, "metadata", "labels", spec.KeyInject) == "false" {
		return
	}
	listed := strings.Fields(strings.ReplaceAll(text(pod, "metadata", "annotations", spec.KeyVolumes), ",", " "))
	for _, c := range w.podClaims(pod) {
		var claim corev1.PersistentVolumeClaim
		if slices.Contains(listed, c.volume) || !decodeInto(c.node, &claim) {
			continue
		}
		sc := w.storageClasses[pvc.Class(&claim)]
		if sc.Provisioner != pvc.Driver {
			continue
		}
		settings := spec.ClaimSettings{Parameters: sc.Parameters, Annotations: claim.Annotations,
			Size: spec.RequestedBytes(*claim.Spec.Resources.Requests.Storage())}
		annotations, problems := settings.PodAnnotations(c.volume, w.classes, w.unnamedClass(pod))
		if c.name != "" && pvc.Shared(&claim.Spec) && sc.Parameters[spec.ParameterSharing] == spec.SharingCluster {
			w.devShared[c.volume] = c.name
		} else {
			problems = append(problems, w.sharedInDev(c)...)
		}
		if w.problems = append(w.problems, problems...); len(w.problems) > 0 {
			continue
		}
		listed = append(listed, c.volume)
		w.devClaims = append(w.devClaims, c.volume)
		annotations[spec.KeyVolumes] = strings.Join(listed, ",")
		target := mappingAt(mappingAt(pod, "metadata"), "annotations")
		for _, key := range slices.Sorted(maps.Keys(annotations)) {
			set(target, key, stringNode(annotations[key]))
		}
	}
}

// markShared gives remote mounts to the volumes of devShared. In dev mode, so does a class with locality
// "preferred" and a nodeSelector, because no node has labels.
func (w *work) markShared(s spec.Spec) (problems []spec.Problem) {
	for i := range s.Volumes {
		v := &s.Volumes[i]
		if v.SharedVolume = w.devShared[v.Name]; v.SharedVolume != "" && v.Bucket.From != "" {
			problems = append(problems, spec.Problem{Key: spec.Domain + "/" + spec.AttrFrom, Value: v.Bucket.From, HasValue: true,
				What: "cannot restore a ReadWriteMany claim in dev mode", Fix: "restore into a ReadWriteOnce claim, or use a cluster"})
		}
		v.Remote = w.options.Mode == Dev && v.MayBeRemote && v.SharedVolume == "" && v.Bucket.From == "" && !w.classes[v.Class].Selects(nil)
	}
	return problems
}

// sharedInDev rejects a claim that several pods mount, because each would get a separate volume.
func (w *work) sharedInDev(c podClaim) []spec.Problem {
	if c.name == "" {
		return nil
	}
	pods := 1
	if len(w.kind.replicas) > 0 {
		pods, _ = integer(w.node, 1, w.kind.replicas...) // an invalid number is reported later
	}
	other := w.sharedWith(c.name)
	if other == "" && pods <= 1 && w.object.kind != "DaemonSet" {
		return nil
	}
	return []spec.Problem{{Key: "persistentVolumeClaim.claimName", Value: c.name, HasValue: true,
		What: "is shared with " + cmp.Or(other, "other pods of this workload"), Allowed: "one pod per claim in dev mode",
		Fix: "use a ReadWriteMany claim of the StorageClass " + shippedSharedClass + ", keep one of the pods in the input, or use a cluster"}}
}

// mappingAt returns the mapping under a key, and creates it if the key is missing or null.
func mappingAt(n *yaml.Node, key string) *yaml.Node {
	if child := get(n, key); child == nil || child.Kind != yaml.MappingNode {
		set(n, key, &yaml.Node{Kind: yaml.MappingNode, Tag: "!!map"})
	}
	return get(n, key)
}
