package webhook

import (
	"encoding/json"
	"fmt"
	"path"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/webhook/spec"
)

// With the "replaces" annotation, a Remora volume can replace a claim, a hostPath or an NFS share.
// The data in the replaced volume is not touched, and the status annotation records the original
// source so that the injection can be undone.
//
// A replaced volumeClaimTemplate must be removed from the StatefulSet itself, because the
// StatefulSet controller requires the claim in every pod and stalls at the first pod without it.
// The templates of an existing StatefulSet are immutable.

// sourceOf returns the AttrReplaces value for the type of a pod volume, or "" if Remora cannot
// replace that type.
func sourceOf(v corev1.Volume) string {
	switch {
	case v.PersistentVolumeClaim != nil, v.Ephemeral != nil:
		return spec.SourceClaim
	case v.HostPath != nil:
		return spec.SourceHostPath
	case v.NFS != nil:
		return spec.SourceNFS
	}
	return ""
}

// nodeOnlyPath returns the path of a hostPath volume that only the node can provide, such as a
// socket, device, file or system directory. Otherwise it returns "".
func nodeOnlyPath(v corev1.Volume) string {
	if v.HostPath == nil {
		return ""
	}
	clean := path.Clean("/" + v.HostPath.Path)
	if t := v.HostPath.Type; t != nil && slices.Contains([]corev1.HostPathType{corev1.HostPathFile, corev1.HostPathFileOrCreate, corev1.HostPathSocket, corev1.HostPathCharDev, corev1.HostPathBlockDev}, *t) {
		return clean
	}
	if path.Ext(clean) == ".sock" || slices.Contains([]string{"/", "/etc", "/etc/localtime", "/etc/timezone", "/etc/machine-id"}, clean) ||
		slices.ContainsFunc([]string{"/proc", "/sys", "/dev", "/run", "/var/run", "/lib/modules"}, func(dir string) bool { return below(clean, dir) }) {
		return clean
	}
	return ""
}

// nameConflict rejects a Remora volume that has the name of an existing volume, unless the
// "replaces" annotation matches that volume's type.
func (c *checker) nameConflict(key string, v spec.Volume, source string) {
	annotation := v.Name + "." + spec.Domain + "/" + spec.AttrReplaces
	switch {
	case source == "":
		c.bad(key, v.Name, "is listed as a Remora volume, but the pod has a volume of another type with this name",
			"an emptyDir with this name, which is replaced, or no volume with this name",
			fmt.Sprintf("delete the volume, or remove %q from %s", v.Name, spec.KeyVolumes))
	case v.Replaces == "":
		c.bad(key, v.Name, "is listed as a Remora volume, but the pod has a "+source+" volume with this name",
			"an emptyDir, or an annotation that lets Remora replace the volume",
			fmt.Sprintf("add the annotation %s: %s; the Remora volume starts empty and the data in the %s is not touched "+
				"(docs/use/migrating.md shows how to copy it)", annotation, source, source))
	case v.Replaces != source:
		c.bad(annotation, v.Replaces, "does not match the pod's volume, which is of type "+source, source, "use "+spec.Quote(source))
	}
}

// nothingToReplace returns the Problem of a "replaces" annotation without a matching volume. The
// claim that holds the data may have a different name.
func nothingToReplace(volume, source string, templates []string) spec.Problem {
	allowed := "a volume or volumeClaimTemplate of that name"
	if len(templates) > 0 {
		allowed += "; the templates are " + strings.Join(templates, ", ")
	}
	return spec.Problem{Key: volume + "." + spec.Domain + "/" + spec.AttrReplaces, Value: source, HasValue: true,
		What: "has nothing to replace: there is no " + source + " named " + spec.Quote(volume), Allowed: allowed,
		Fix: "give the Remora volume the name of the volume that it replaces, or remove the annotation"}
}

// readOnlySource reports whether v is a read-only claim or NFS share, whose data is written by
// others.
func readOnlySource(v corev1.Volume) bool {
	return v.PersistentVolumeClaim != nil && v.PersistentVolumeClaim.ReadOnly || v.NFS != nil && v.NFS.ReadOnly
}

// replaced returns the original sources of the volumes that this injection or an earlier one
// replaces.
func replaced(p corev1.PodSpec, s spec.Spec, old status) map[string]corev1.VolumeSource {
	all := map[string]corev1.VolumeSource{}
	for _, v := range s.Volumes {
		i := indexVolume(p.Volumes, v.Name)
		if i < 0 {
			continue
		}
		if was, ok := old.Replaced[v.Name]; ok && injectedVolume(p.Volumes[i]) {
			all[v.Name] = was
		} else if !injectedVolume(p.Volumes[i]) && sourceOf(p.Volumes[i]) != "" {
			all[v.Name] = p.Volumes[i].VolumeSource
		}
	}
	return all
}

// injectedVolume reports whether v could have been produced by an injection in any mode.
func injectedVolume(v corev1.Volume) bool { return isEmptyDir(v) || isInline(v) || isMountsHostPath(v) }

const claimTemplates = "volumeClaimTemplates"

// claims returns the names of a StatefulSet's volumeClaimTemplates.
func claims(workload *yaml.Node) (names []string) {
	if list := get(workload, "spec", claimTemplates); list != nil && list.Kind == yaml.SequenceNode {
		for _, claim := range list.Content {
			names = append(names, text(claim, "metadata", "name"))
		}
	}
	return names
}

// takeClaim removes the named volumeClaimTemplate from a workload and returns it, or returns nil if
// there is no such template.
func takeClaim(workload *yaml.Node, name string) *yaml.Node {
	i := slices.Index(claims(workload), name)
	if i < 0 {
		return nil
	}
	list := get(workload, "spec", claimTemplates)
	claim := list.Content[i]
	if list.Content = slices.Delete(list.Content, i, i+1); len(list.Content) == 0 {
		remove(get(workload, "spec"), claimTemplates)
	}
	return claim
}

// requested returns the storage request of a claim or claim template.
func requested(claim *yaml.Node) string {
	return text(claim, "spec", "resources", "requests", "storage")
}

// sizes defaults each volume's size annotation to the size of the claim with the same volume name.
// It does so even without a "replaces" annotation, so that the user is not also told that the size
// is missing.
func (w *work) sizes(pod *yaml.Node, annotations map[string]string) {
	for name := range strings.SplitSeq(annotations[spec.KeyVolumes], ",") {
		name = strings.TrimSpace(name)
		key := name + "." + spec.Domain + "/"
		if _, sized := annotations[key+spec.AttrSize]; sized {
			continue
		}
		size := ""
		if i := slices.Index(claims(w.node), name); i >= 0 {
			size = requested(get(w.node, "spec", claimTemplates).Content[i])
		} else if v := element(get(pod, "spec", "volumes"), name); v != nil {
			size = w.claimSize(text(v, "persistentVolumeClaim", "claimName"))
			if e := requested(get(v, "ephemeral", "volumeClaimTemplate")); e != "" {
				size = e
			}
		}
		if size != "" {
			annotations[key+spec.AttrSize] = size
		}
	}
}

// claimSize returns the storage request of a PersistentVolumeClaim in the workload's namespace, or
// "" if it is unknown.
func (w *work) claimSize(name string) string {
	size := requested(w.claimObjects[text(w.node, "metadata", "namespace")+"/"+name])
	if size != "" || name == "" || w.options.SizeOfClaim == nil {
		return size
	}
	return w.options.SizeOfClaim(name)
}

// addClaimSizeHints extends the fix of each missing-size problem with a pointer to the claim, which
// is not in the input or not in the cluster yet.
func (w *work) addClaimSizeHints(pod *yaml.Node, problems []spec.Problem) {
	for i := range problems {
		name, ok := strings.CutSuffix(problems[i].Key, "."+spec.Domain+"/"+spec.AttrSize)
		claim := text(element(get(pod, "spec", "volumes"), name), "persistentVolumeClaim", "claimName")
		if !ok || claim == "" || problems[i].HasValue {
			continue
		}
		if namespace := text(w.node, "metadata", "namespace"); namespace != "" {
			claim += " -n " + namespace
		}
		problems[i].Fix += "; kubectl get pvc " + claim + " shows the claim's size"
		if w.options.SizeOfClaim != nil {
			problems[i].Fix += ", but the claim does not exist yet: create it first, and the volume inherits its size"
		}
	}
}

// readClaims indexes the claims in the input and the objects whose pods mount them.
func (in *injector) readClaims(docs []*document) {
	for _, d := range docs {
		for _, o := range objects(d.root) {
			if o.kind == "PersistentVolumeClaim" {
				in.claimObjects[text(o.node, "metadata", "namespace")+"/"+text(o.node, "metadata", "name")] = o.node
			}
			k, ok := kindOf(o)
			volumes := get(o.node, append(slices.Clone(k.template), "spec", "volumes")...)
			if !ok || volumes == nil {
				continue
			}
			for _, v := range volumes.Content {
				if name := text(v, "persistentVolumeClaim", "claimName"); name != "" {
					claim := text(o.node, "metadata", "namespace") + "/" + name
					in.usersOfClaim[claim] = append(in.usersOfClaim[claim], o)
				}
			}
		}
	}
}

// sharedWith returns the name of another input object that mounts the claim, or "" if there is
// none.
func (w *work) sharedWith(claim string) string {
	for _, o := range w.usersOfClaim[text(w.node, "metadata", "namespace")+"/"+claim] {
		if o.node != w.node {
			return o.name()
		}
	}
	return ""
}

// shared rejects the replacement of a volume that several pods share, because each pod would get a
// separate Remora volume.
func (w *work) shared(t corev1.PodTemplateSpec, s spec.Spec, pods int) {
	for _, v := range s.Volumes {
		i := indexVolume(t.Spec.Volumes, v.Name)
		if i < 0 || t.Spec.Volumes[i].PersistentVolumeClaim == nil && t.Spec.Volumes[i].NFS == nil || v.Replaces == "" || v.SharedVolume != "" {
			continue
		}
		if slices.Contains(claims(w.node), v.Name) {
			// Many manifests also list the template as a pod volume. The StatefulSet controller
			// overrides it with a per-pod claim, so it is not shared.
			continue
		}
		if claim := t.Spec.Volumes[i].PersistentVolumeClaim; claim != nil {
			if other := w.sharedWith(claim.ClaimName); other != "" {
				w.problems = append(w.problems, spec.Problem{Key: v.Name + "." + spec.Domain + "/" + spec.AttrReplaces, Value: v.Replaces, HasValue: true,
					What: fmt.Sprintf("would separate this pod from %s, which also mounts the claim %q "+
						"and would not see the data that this pod writes", other, claim.ClaimName),
					Allowed: "a claim that only one workload mounts",
					Fix: "run the containers of both workloads in one pod, or keep the claim and remove " +
						spec.Quote(v.Name) + " from " + spec.KeyVolumes})
				continue
			}
		}
		if pods <= 1 && w.object.kind != "DaemonSet" {
			continue
		}
		w.problems = append(w.problems, spec.Problem{Key: v.Name + "." + spec.Domain + "/" + spec.AttrReplaces, Value: v.Replaces, HasValue: true,
			What:    "would give each pod a separate volume, but the workload's pods currently share this volume",
			Allowed: "a workload with one pod",
			Fix:     "run one pod; or, if each pod should have its own data, remove the volume from spec.volumes"})
	}
}

// ofStatefulSet rejects replacing a claim in an individual pod if the claim comes from a
// StatefulSet's volumeClaimTemplate.
func (w *work) ofStatefulSet(t corev1.PodTemplateSpec, s spec.Spec) {
	owners := get(w.node, "metadata", "ownerReferences")
	if owners == nil || w.object.kind != "Pod" {
		return
	}
	for _, o := range owners.Content {
		for _, v := range s.Volumes {
			i := indexVolume(t.Spec.Volumes, v.Name)
			if i < 0 || text(o, "kind") != "StatefulSet" || t.Spec.Volumes[i].PersistentVolumeClaim == nil ||
				t.Spec.Volumes[i].PersistentVolumeClaim.ClaimName != v.Name+"-"+text(w.node, "metadata", "name") {
				continue
			}
			w.problems = append(w.problems, templateNotRemovable(v.Name, text(o, "name"), text(w.node, "metadata", "namespace")))
		}
	}
}

// templateNotRemovable returns the Problem of replacing a volumeClaimTemplate in an existing
// StatefulSet.
func templateNotRemovable(name, set, namespace string) spec.Problem {
	if namespace != "" {
		namespace = " -n " + namespace
	}
	return spec.Problem{Key: "spec." + claimTemplates, Value: name, HasValue: true,
		What:    "cannot be removed from an existing StatefulSet, whose pods require the claim",
		Allowed: "a newly created StatefulSet",
		Fix: "kubectl delete statefulset " + set + namespace + " --cascade=orphan, which keeps its pods and claims, " +
			"then apply it again; the volumes start empty (docs/use/migrating.md shows how to copy the data)"}
}

// templates removes the volumeClaimTemplates that Remora volumes replace, and restores previously
// removed templates that are no longer replaced. It returns the removed templates for the status
// annotation.
func (w *work) templates(s spec.Spec, old status) (gone []json.RawMessage) {
	if w.object.kind == "Pod" {
		return old.Claims // spec.ReplacedClaims needs them
	}
	for _, raw := range old.Claims {
		claim, err := fromJSON(raw)
		name := text(claim, "metadata", "name")
		switch _, ours := s.Find(name); {
		case err != nil || slices.Contains(claims(w.node), name): // malformed, or the author has added it back
		case ours:
			gone = append(gone, raw)
		default:
			w.changed = true
			if list := get(w.node, "spec", claimTemplates); list != nil && list.Kind == yaml.SequenceNode {
				list.Content = append(list.Content, claim)
				continue
			}
			set(get(w.node, "spec"), claimTemplates, &yaml.Node{Kind: yaml.SequenceNode, Tag: "!!seq", Content: []*yaml.Node{claim}})
		}
	}
	for _, v := range s.Volumes {
		claim := takeClaim(w.node, v.Name)
		if claim == nil {
			continue
		}
		raw, err := toJSON(claim)
		if err != nil {
			w.problems = append(w.problems, spec.Problem{Key: "spec." + claimTemplates, Value: v.Name, HasValue: true, What: err.Error(),
				Fix: "simplify the template's YAML"})
		}
		gone, w.changed = append(gone, raw), true
	}
	return gone
}
