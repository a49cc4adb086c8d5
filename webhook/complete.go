package webhook

import (
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/remora-storage/remora/webhook/spec"
)

// Complete prepares the pod template of a workload, given as JSON, so that the API server accepts
// it:
//
//  1. It adds an emptyDir for each Remora volume that a container mounts but the template does not
//     declare. The API server rejects such a template, even though its pods would get the volume.
//  2. It removes each volumeClaimTemplate that a Remora volume replaces, and gives the volume the
//     template's size. old is the workload before an update. Templates that old has cannot be
//     removed.
//  3. A volume that replaces a standalone claim gets the size from sizeOfClaim (see
//     Options.SizeOfClaim), or its size before the update if that is larger.
//
// Everything else is left unchanged, including other mistakes in the workload.
func Complete(data, old []byte, sizeOfClaim func(name string) string) ([]byte, []spec.Problem, error) {
	root, err := fromJSON(data)
	if err != nil {
		return nil, nil, err
	}
	var before *yaml.Node
	if len(old) > 0 {
		if before, err = fromJSON(old); err != nil {
			return nil, nil, err
		}
	}
	k, ok := kinds()[text(root, "kind")]
	node := get(root, k.template...)
	pod := get(node, "spec")
	if !ok || len(k.template) == 0 || pod == nil || pod.Kind != yaml.MappingNode {
		return data, nil, nil
	}
	annotation := func(key string) string { return text(node, "metadata", "annotations", key) }
	if annotation(spec.KeyInject) == "false" || text(node, "metadata", "labels", spec.KeyInject) == "false" {
		return data, nil, nil
	}
	had := claims(before)
	var problems []spec.Problem
	changed := false
	for name := range strings.SplitSeq(annotation(spec.KeyVolumes), ",") {
		name = strings.TrimSpace(name)
		size := name + "." + spec.Domain + "/" + spec.AttrSize
		source := annotation(name + "." + spec.Domain + "/" + spec.AttrReplaces)
		if source != "" && !slices.Contains(claims(root), name) && element(get(pod, "volumes"), name) == nil {
			problems = append(problems, nothingToReplace(name, source, claims(root)))
			continue
		}
		replaces := source == spec.SourceClaim
		if replaces && slices.Contains(claims(root), name) {
			if slices.Contains(had, name) {
				problems = append(problems, templateNotRemovable(name, text(root, "metadata", "name"), text(root, "metadata", "namespace")))
				continue
			}
			claim := takeClaim(root, name)
			// Drop the pod volume too, because the StatefulSet controller would have overridden it
			// with the claim.
			if list := get(pod, "volumes"); element(list, name) != nil {
				list.Content = slices.DeleteFunc(list.Content, func(e *yaml.Node) bool { return text(e, "name") == name })
			}
			if (annotation(size) == "" || derived(root, before, k, size)) && requested(claim) != "" {
				set(get(node, "metadata", "annotations"), size, stringNode(requested(claim)))
			}
			changed = true
		} else if claim := text(element(get(pod, "volumes"), name), "persistentVolumeClaim", "claimName"); replaces && claim != "" &&
			(annotation(size) == "" || derived(root, before, k, size)) {
			asks := larger(text(get(before, k.template...), "metadata", "annotations", size), sizeOfClaim(claim))
			if asks != "" {
				set(get(node, "metadata", "annotations"), size, stringNode(asks))
				changed = true
			}
		}
		if len(validation.IsDNS1123Label(name)) > 0 || spec.Reserved(name) || slices.Contains(claims(root), name) || element(get(pod, "volumes"), name) != nil || !mounts(pod, name) {
			continue
		}
		volume, err := fromJSON([]byte(`{"name":"` + name + `","emptyDir":{}}`))
		if err != nil {
			return nil, nil, err
		}
		list := get(pod, "volumes")
		if list == nil || list.Kind != yaml.SequenceNode {
			list = &yaml.Node{Kind: yaml.SequenceNode, Tag: "!!seq"}
			set(pod, "volumes", list)
		}
		list.Content = append(list.Content, volume)
		changed = true
	}
	if !changed || len(problems) > 0 {
		return data, problems, nil
	}
	out, err := toJSON(root)
	return out, nil, err
}

// derived reports whether an update keeps a size annotation that Complete, not a user, has set. Such
// an annotation follows its claim. The API server records no field manager for what a webhook adds.
func derived(now, before *yaml.Node, k kind, key string) bool {
	path := slices.Concat(k.template, []string{"metadata", "annotations", key})
	managers := get(now, "metadata", "managedFields")
	immutable := text(now, "kind") == "Job" // a Job's pod template cannot change
	if immutable || managers == nil || len(managers.Content) == 0 || text(now, path...) != text(before, path...) {
		return false
	}
	owned := []string{"fieldsV1"}
	for _, name := range path {
		owned = append(owned, "f:"+name)
	}
	return !slices.ContainsFunc(managers.Content, func(m *yaml.Node) bool { return get(m, owned...) != nil })
}

// larger returns size b if it exceeds size a or if a is empty, and otherwise a.
func larger(a, b string) string {
	x, _ := spec.ParseSize(a)
	if y, _ := spec.ParseSize(b); a == "" || y > x {
		return b
	}
	return a
}

// element returns the list element with the given name, or nil.
func element(list *yaml.Node, name string) *yaml.Node {
	if list == nil || list.Kind != yaml.SequenceNode {
		return nil
	}
	for _, e := range list.Content {
		if text(e, "name") == name {
			return e
		}
	}
	return nil
}

// mounts reports whether any container of the pod mounts the named volume.
func mounts(pod *yaml.Node, name string) bool {
	for _, key := range []string{"initContainers", "containers"} {
		list := get(pod, key)
		if list == nil || list.Kind != yaml.SequenceNode {
			continue
		}
		for _, c := range list.Content {
			if element(get(c, "volumeMounts"), name) != nil {
				return true
			}
		}
	}
	return false
}
