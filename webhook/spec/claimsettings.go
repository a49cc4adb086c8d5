package spec

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// ParameterKeepFor is the StorageClass parameter that sets a Volume's spec.keepFor. The other
// parameters are AttrClass, AttrMode, AttrFS and ParameterSharing.
const ParameterKeepFor = "keepFor"

// ParameterSharing is the StorageClass parameter that allows ReadWriteMany. With SharingNode,
// all pods of such a claim run on one node. With SharingCluster, they can run on any node.
const (
	ParameterSharing = "sharing"
	SharingNode      = "node"
	SharingCluster   = string(v1alpha1.SharingCluster)
)

// FlagClaims is the sidecar argument that makes it also serve the pod's claims.
const FlagClaims = "--claims"

func claimParameters() []string {
	return []string{AttrClass, AttrMode, AttrFS, ParameterKeepFor, ParameterSharing}
}

// claimAttrs lists the annotations that a claim may have, each after the prefix "remora.dev/".
func claimAttrs() []string { return []string{AttrTrace, AttrFrom, AttrAcceptDataLoss} }

// ClaimSettings is what a PersistentVolumeClaim and its StorageClass request. The settings mean the
// same as the pod annotations of the same names.
type ClaimSettings struct {
	Parameters  map[string]string // of the StorageClass
	Annotations map[string]string // of the claim
	Size        int64             // in bytes
	Raw         bool              // the claim has volumeMode: Block, which overrides the parameters mode and fs
}

// Volume validates the settings, and returns the volume that a pod would mount under the given
// name. defaultClass applies if there is no class parameter. A size below the minimum of the class
// is rounded up.
func (s ClaimSettings) Volume(name string, classes Classes, defaultClass string) (Volume, []Problem) {
	const placeholder = "claim"
	annotations, problems := s.asAnnotations(placeholder)
	class, given := s.Parameters[AttrClass]
	if !given {
		class = defaultClass
	}
	if s.Raw {
		s.Size = DeviceSize(s.Size)
		delete(annotations, volumeKey(placeholder, AttrMode))
		delete(annotations, volumeKey(placeholder, AttrFS))
	}
	annotations[volumeKey(placeholder, AttrSize)] = formatSize(max(s.Size, MinSize, classes[class].MinSize))
	parsed, invalid := Parse(annotations, classes, defaultClass)
	for _, p := range invalid {
		problems = append(problems, inClaimTerms(p, placeholder))
	}
	v := parsed.Volumes[0]
	if v.Name = name; v.Engine == v1alpha1.EngineLocal {
		problems = append(problems, Problem{Key: "parameters." + AttrClass, Value: v.Class, HasValue: true,
			What: "uses the local engine, which does not support claims", Allowed: "classes with the replicated engine",
			Fix: "choose another class, or request the volume with pod annotations"})
	}
	if s.Raw {
		problems = append(problems, v.makeRaw()...)
	} else if s.Parameters[ParameterSharing] == SharingCluster && v.Mode == ModeBlock {
		problems = append(problems, Problem{Key: "parameters." + ParameterSharing, Value: SharingCluster, HasValue: true,
			What: "is not supported in mode block, because only one kernel can mount " + v.FSType, Allowed: "mode filesystem",
			Fix: "use mode filesystem, or sharing: node"})
	}
	return v, problems
}

// PodAnnotations validates the settings, and returns the annotations that replace the claim in the
// named pod volume with an equal Remora volume.
func (s ClaimSettings) PodAnnotations(name string, classes Classes, defaultClass string) (map[string]string, []Problem) {
	v, problems := s.Volume(name, classes, defaultClass)
	if of, given := s.Annotations[v1alpha1.AnnotationStandbyOf]; given {
		problems = append(problems, Problem{Key: v1alpha1.AnnotationStandbyOf, Value: of, HasValue: true, What: "needs the controller",
			Allowed: "claims in a cluster", Fix: "in dev mode, remove it and run remora standby promote"})
	}
	annotations, _ := s.asAnnotations(name)
	annotations[volumeKey(name, AttrSize)] = formatSize(v.Size)
	annotations[volumeKey(name, AttrClass)] = v.Class
	annotations[volumeKey(name, AttrReplaces)] = SourceClaim
	return annotations, problems
}

// asAnnotations converts the settings, except for the size, to the annotations of a pod volume.
func (s ClaimSettings) asAnnotations(volume string) (annotations map[string]string, problems []Problem) {
	annotations = map[string]string{KeyVolumes: volume}
	bad := func(key, value, what, allowed, fix string) {
		problems = append(problems, Problem{Key: key, Value: value, HasValue: true, What: what, Allowed: allowed, Fix: fix})
	}
	for _, name := range slices.Sorted(maps.Keys(s.Parameters)) {
		switch value := s.Parameters[name]; {
		case !slices.Contains(claimParameters(), name):
			bad("parameters."+name, value, "is an unknown parameter", strings.Join(claimParameters(), ", "),
				didYouMean(name, claimParameters(), "remove the parameter; other settings belong in the VolumeClass"))
		case name == ParameterSharing:
			if value != SharingNode && value != SharingCluster {
				bad("parameters."+name, value, "is not supported", SharingCluster+", "+SharingNode,
					didYouMean(value, []string{SharingCluster, SharingNode}, "use one of them, or remove the parameter"))
			}
		case name != ParameterKeepFor:
			annotations[volumeKey(volume, name)] = value
		case !keepFor.MatchString(value):
			bad("parameters."+name, value, "is not a valid duration", "hours, minutes and seconds",
				"use, for example, 168h for a week")
		}
	}
	var known []string
	for _, attr := range claimAttrs() {
		known = append(known, Domain+"/"+attr)
	}
	// These have no equivalent on a pod.
	claimsOnly := []string{v1alpha1.AnnotationSourceNamespace, v1alpha1.AnnotationRevert, v1alpha1.AnnotationRevertWith,
		v1alpha1.AnnotationStandbyOf, v1alpha1.AnnotationVolume}
	known = append(known, claimsOnly...)
	for _, key := range slices.Sorted(maps.Keys(s.Annotations)) {
		if slices.Contains(claimsOnly, key) {
			continue
		}
		if slices.Contains(known, key) {
			annotations[volume+"."+key] = s.Annotations[key]
		} else if Ours(key) {
			bad(key, s.Annotations[key], "is not an annotation of claims", strings.Join(known, ", "),
				didYouMean(key, known, "remove the annotation"))
		}
	}
	return annotations, problems
}

// inClaimTerms rewrites a problem with the annotations of a pod volume, so that it names the fields
// of the claim and the StorageClass.
func inClaimTerms(p Problem, volume string) Problem {
	pairs := []string{volumeKey(volume, AttrSize), "spec.resources.requests.storage",
		"or add its VolumeClass to the input", "or create the VolumeClass"}
	for _, name := range claimParameters() {
		if pairs = append(pairs, volumeKey(volume, name), "parameters."+name); p.Key == volumeKey(volume, name) {
			pairs = append(pairs, "annotation", "parameter")
		}
	}
	r := strings.NewReplacer(append(pairs, volume+"."+Domain, Domain)...)
	p.Key, p.What, p.Allowed, p.Fix = r.Replace(p.Key), r.Replace(p.What), r.Replace(p.Allowed), r.Replace(p.Fix)
	return p
}

// SettingsOf returns the settings of a claim whose Volume exists. The Volume has the settings that
// were fixed at its creation, and the claim's annotations supply the others.
func SettingsOf(o *v1alpha1.VolumeObject, annotations map[string]string) ClaimSettings {
	s := ClaimSettings{Parameters: map[string]string{AttrClass: o.Spec.Class}, Annotations: map[string]string{}, Size: o.Spec.Size,
		Raw: o.Raw()}
	for _, fs := range []string{o.Spec.FS, o.Status.FSType} {
		if fs != "" {
			s.Parameters[AttrMode], s.Parameters[AttrFS] = string(ModeBlock), fs
		}
	}
	if trace, ok := annotations[Domain+"/"+AttrTrace]; ok {
		s.Annotations[Domain+"/"+AttrTrace] = trace
	}
	if o.Spec.From != "" && o.Status.Phase == v1alpha1.VolumePending {
		s.Annotations[Domain+"/"+AttrFrom] = o.Spec.From
		s.Annotations[Domain+"/"+AttrAcceptDataLoss] = strconv.FormatBool(annotations[Domain+"/"+AttrAcceptDataLoss] == "true")
	}
	return s
}

// Provisioned is a pod volume whose PersistentVolumeClaim Remora provisions, or may provision. The
// sidecar learns everything else about the volume from the node plugin.
type Provisioned struct {
	Volume string `json:"volume"` // name of the pod volume
	// Class is the VolumeClass. It is empty if the claim does not exist yet or has no StorageClass
	// yet, so that it may turn out to belong to another driver.
	Class string `json:"class,omitempty"`
	// Restores is true if the first mount may have to wait for a restore. It is also true for what needs the
	// same startup probe: a formatted disk, which may need a repair, and a raw device, which a container that
	// started too early would find empty.
	Restores bool `json:"restores,omitempty"`
	// Replicas is the number of replicas, or zero if that is unknown.
	Replicas int `json:"-"`
}

// WithProvisioned returns s with the given claims, and with sidecar resources that also cover their
// classes.
func (s Spec) WithProvisioned(claims []Provisioned, classes Classes) Spec {
	s.Provisioned = claims
	for _, c := range claims {
		if class, known := classes[c.Class]; known {
			s.classResources = append(slices.Clip(s.classResources), class.Resources)
			s.claims.Add(class.Ship > 0)
		}
	}
	return s
}

// Empty reports whether the pod needs no injection.
func (s Spec) Empty() bool { return len(s.Volumes)+len(s.Provisioned) == 0 }

// NeedsSidecar reports whether the pod has volumes that a sidecar serves or may serve.
func (s Spec) NeedsSidecar() bool { return len(s.Served())+len(s.Provisioned) > 0 }

// Setting returns where a user sets one of a volume's attributes, for messages.
func (v Volume) Setting(attr string) string {
	switch {
	case v.Claim == "":
		return volumeKey(v.Name, attr)
	case attr == AttrSize:
		return "the storage request of claim " + v.Claim
	}
	return "the claim's annotation " + Domain + "/" + attr
}
