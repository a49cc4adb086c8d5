package webhook

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/webhook/spec"
)

// Finding is a setting of a replaced claim that the Remora volume would not honor. The table in
// docs/reference/replaced-claims.md lists every field.
type Finding struct {
	spec.Problem
	// Volume is the name of the pod volume.
	Volume string
	// Warning means that the setting is not a reason to reject the workload.
	Warning bool
	// Template means that the setting is in a volumeClaimTemplate, which the injection removes.
	Template bool
}

// claimCheck checks one volume that has `replaces: claim`.
type claimCheck struct {
	*work
	volume     spec.Volume
	classNamed bool   // the pod has a class annotation for the volume
	path       string // field path of the claim, for messages
	template   bool   // the claim is a volumeClaimTemplate
}

// checkClaims reports the Findings of a pod template. Claims that an earlier injection has replaced
// are not checked again: they are only in the status annotation, which users do not edit.
func (w *work) checkClaims(t corev1.PodTemplateSpec, s spec.Spec) {
	old := readStatus(t.Annotations)
	users := map[string]string{} // maps claim names to pod volume names
	for _, v := range s.Volumes {
		if v.Replaces != spec.SourceClaim {
			continue
		}
		_, classNamed := t.Annotations[v.Name+"."+spec.Domain+"/"+spec.AttrClass]
		c := claimCheck{work: w, volume: v, classNamed: classNamed}
		var source corev1.VolumeSource
		if i := indexVolume(t.Spec.Volumes, v.Name); i >= 0 {
			source = t.Spec.Volumes[i].VolumeSource
		}
		switch i := slices.Index(claims(w.node), v.Name); {
		case v.SharedVolume != "":
			if node := w.claimObjects[text(w.node, "metadata", "namespace")+"/"+v.SharedVolume]; node != nil {
				c.path = "PersistentVolumeClaim/" + v.SharedVolume
				c.document(node)
			}
		case i >= 0:
			c.retention()
			c.path, c.template = "spec."+claimTemplates+"["+v.Name+"]", true
			c.document(get(w.node, "spec", claimTemplates).Content[i])
		case source.Ephemeral != nil:
			c.ephemeral()
		case source.PersistentVolumeClaim != nil:
			c.named(source.PersistentVolumeClaim.ClaimName, users)
		case w.object.kind == "StatefulSet" && (len(old.Claims) > 0 || old.Replaced[v.Name] == corev1.VolumeSource{}):
			c.retention() // the template has been removed already
		}
	}
}

func (c *claimCheck) report(warning bool, key, value, what, allowed, fix string) {
	f := Finding{Volume: c.volume.Name, Warning: warning, Template: c.template,
		Key: key, Value: value, HasValue: value != "", What: what, Allowed: allowed, Fix: fix}
	switch {
	case c.options.OnFinding != nil:
		c.options.OnFinding(f)
	case warning:
		c.notes = append(c.notes, f.Problem)
	default:
		c.problems = append(c.problems, f.Problem)
	}
}

func (c *claimCheck) annotation(attr string) string {
	return c.volume.Name + "." + spec.Domain + "/" + attr
}

// keepClaim returns the advice for using the claim instead of a Remora volume.
func (c *claimCheck) keepClaim() string {
	return fmt.Sprintf("to keep the claim, remove %q from %s and delete its annotations", c.volume.Name, spec.KeyVolumes)
}

// refuse reports a field of the claim. A claim that exists is immutable and may hold data, so the
// advice is to stop naming it, never to recreate it.
func (c *claimCheck) refuse(field, value, what, allowed, edit string) {
	if slices.Contains(c.devClaims, c.volume.Name) { // the user wrote no annotation
		c.report(false, c.path+"."+field, value, what, allowed, edit+"; or use a cluster instead of dev mode")
		return
	}
	if !c.template {
		edit = spec.DropClaim(c.volume.Name)
	}
	c.report(false, c.path+"."+field, value, what, allowed, edit+"; or, "+c.keepClaim())
}

func (c *claimCheck) ephemeral() {
	c.report(false, "spec.volumes["+c.volume.Name+"].ephemeral", "",
		"must be deleted with its pod, but a Remora volume is kept and the next pod would find its files",
		"a persistentVolumeClaim or a volumeClaimTemplate",
		"for a volume that outlives the pod, "+spec.DropClaim(c.volume.Name)+"; or, "+c.keepClaim())
}

// retention checks a StatefulSet's persistentVolumeClaimRetentionPolicy.
func (c *claimCheck) retention() {
	const field = "persistentVolumeClaimRetentionPolicy"
	deletes := c.classes[c.volume.Class].Reclaim == v1alpha1.ReclaimDelete
	switch when := text(c.node, "spec", field, "whenDeleted"); {
	case when == "Delete" && !deletes:
		c.report(false, "spec."+field+".whenDeleted", when,
			fmt.Sprintf("would not delete volume %q, because class %s retains its volumes", c.volume.Name, c.volume.Class),
			"Retain, or Delete with a class that has reclaim: Delete",
			"use Retain, or set "+c.annotation(spec.AttrClass)+" to such a class")
	case when != "Delete" && deletes:
		c.report(true, "spec."+field+".whenDeleted", "Retain",
			fmt.Sprintf("does not keep volume %q, because class %s has reclaim: Delete", c.volume.Name, c.volume.Class), "",
			"to keep the data, set "+c.annotation(spec.AttrClass)+" to a class with reclaim: Retain")
	}
	if when := text(c.node, "spec", field, "whenScaled"); when == "Delete" {
		c.report(false, "spec."+field+".whenScaled", when,
			fmt.Sprintf("would not delete volume %q: after scaling down and up, a pod finds its old files", c.volume.Name),
			"Retain", "use Retain; or, "+c.keepClaim())
	}
}

// named checks a standalone PersistentVolumeClaim. users maps the claims seen so far to the pod
// volumes that use them.
func (c *claimCheck) named(name string, users map[string]string) {
	if first, twice := users[name]; twice {
		c.report(false, "spec.volumes["+c.volume.Name+"].persistentVolumeClaim.claimName", name,
			fmt.Sprintf("is also the claim of volume %q, and the two would become separate volumes", first),
			"one pod volume per claim", fmt.Sprintf("mount %q in both places, and remove volume %q", first, c.volume.Name))
		return
	}
	users[name] = c.volume.Name
	c.jobPods(name)
	c.path = "PersistentVolumeClaim/" + name
	if node := c.claimObjects[text(c.node, "metadata", "namespace")+"/"+name]; node != nil {
		c.document(node)
	} else if c.options.Claim != nil {
		if claim := c.options.Claim(name); claim != nil {
			c.fields(claim)
		}
	}
}

// jobPods reports Jobs whose pods would share the claim in ways that work.shared does not count.
func (c *claimCheck) jobPods(claim string) {
	path := map[string][]string{"Job": {"spec"}, "CronJob": {"spec", "jobTemplate", "spec"}}[c.object.kind]
	if path == nil {
		return
	}
	job := get(c.node, path...)
	single := func(field, fix string) {
		if n, _ := integer(job, 1, field); n > 1 {
			c.report(false, strings.Join(path, ".")+"."+field, strconv.Itoa(n),
				fmt.Sprintf("would give the pods separate volumes, although they all name claim %q", claim), "1",
				fix+"; or, for separate volumes, "+spec.DropClaim(c.volume.Name))
		}
	}
	if c.object.kind == "CronJob" {
		single("parallelism", "use 1")
	}
	if text(job, "completionMode") == "Indexed" {
		single("completions", "remove completionMode: Indexed")
	}
}

// document checks a claim from the input manifests. Unknown fields are rejected because they cannot
// be honored.
func (c *claimCheck) document(node *yaml.Node) {
	var claim corev1.PersistentVolumeClaim
	for _, part := range []struct {
		name string
		into any
	}{{"metadata", &claim.ObjectMeta}, {"spec", &claim.Spec}} {
		n := get(node, part.name)
		if n == nil {
			continue
		}
		data, err := toJSONFor(part.into, n)
		if err == nil {
			d := json.NewDecoder(bytes.NewReader(data))
			if part.name == "spec" {
				d.DisallowUnknownFields()
			}
			err = d.Decode(part.into)
		}
		if err != nil {
			c.refuse(part.name, "", "cannot be read: "+strings.TrimPrefix(err.Error(), "json: "),
				"the fields listed in docs/reference/replaced-claims.md", "correct or remove the field")
			return
		}
	}
	c.fields(&claim)
}

func (c *claimCheck) fields(claim *corev1.PersistentVolumeClaim) {
	c.access(&claim.Spec)
	c.content(claim)
	c.capacity(claim.Spec.Resources)
	c.classNames(&claim.Spec)
	c.metadata(claim)
}

func (c *claimCheck) access(s *corev1.PersistentVolumeClaimSpec) {
	for _, mode := range s.AccessModes {
		if mode != corev1.ReadWriteOnce && mode != corev1.ReadWriteOncePod && c.volume.SharedVolume == "" {
			c.refuse("spec.accessModes", string(mode), "is not supported: a Remora volume serves one pod at a time",
				"ReadWriteOnce, ReadWriteOncePod", "use ReadWriteOnce")
		}
	}
	if mode := s.VolumeMode; mode != nil && *mode != corev1.PersistentVolumeFilesystem {
		c.refuse("spec.volumeMode", string(*mode), "is not supported: an annotated volume is mounted as a file system",
			"Filesystem", "use Filesystem")
	}
}

// boundByController marks a claim whose volumeName was set by Kubernetes, not by its author.
const boundByController = "pv.kubernetes.io/bound-by-controller"

// content reports the fields that ask for existing data.
func (c *claimCheck) content(claim *corev1.PersistentVolumeClaim) {
	const remove = "remove the field to start empty (docs/reference/replaced-claims.md shows how to copy data)"
	s := &claim.Spec
	if s.VolumeName != "" && claim.Annotations[boundByController] == "" {
		c.refuse("spec.volumeName", s.VolumeName, "names a PersistentVolume, but the Remora volume would start empty", "", remove)
	} else if s.VolumeName != "" {
		c.report(true, c.path+".spec.volumeName", s.VolumeName,
			"is not used: the Remora volume shares no files with it, or with pods that mount the claim directly", "",
			"if it holds data, copy the data as docs/reference/replaced-claims.md describes")
	}
	if s.Selector != nil && len(s.Selector.MatchLabels)+len(s.Selector.MatchExpressions) > 0 {
		c.refuse("spec.selector", "", "selects a PersistentVolume, but the Remora volume would start empty", "", remove)
	}
	const what = "would not be copied: the Remora volume would start empty"
	allowed := "a Remora snapshot in the annotation " + c.annotation(spec.AttrFrom)
	// Report only one of the two fields, because the API server mirrors dataSource in
	// dataSourceRef.
	if from := s.DataSource; from != nil && from.Kind+from.Name != "" {
		c.refuse("spec.dataSource", from.Kind+"/"+from.Name, what, allowed, remove)
	} else if from := s.DataSourceRef; from != nil && from.Kind+from.Name != "" {
		c.refuse("spec.dataSourceRef", from.Kind+"/"+from.Name, what, allowed, remove)
	}
}

func (c *claimCheck) capacity(r corev1.VolumeResourceRequirements) {
	size := c.annotation(spec.AttrSize)
	if limit, ok := r.Limits[corev1.ResourceStorage]; ok && limit.CmpInt64(c.volume.Size) < 0 {
		c.refuse("spec.resources.limits.storage", limit.String(), "is less than "+size,
			fmt.Sprintf("%d bytes or more", c.volume.Size), "raise or remove the limit")
	}
	if request, ok := r.Requests[corev1.ResourceStorage]; ok && c.volume.Size > 0 && request.CmpInt64(c.volume.Size) > 0 {
		c.report(true, c.path+".spec.resources.requests.storage", request.String(),
			"is overridden by "+size+", which is smaller", "", "set "+size+" to "+spec.Quote(request.String()))
	}
}

func (c *claimCheck) classNames(s *corev1.PersistentVolumeClaimSpec) {
	class := c.annotation(spec.AttrClass)
	if name := s.StorageClassName; name != nil && !c.classNamed {
		c.report(true, c.path+".spec.storageClassName", *name,
			"is overridden: the volume gets VolumeClass "+c.volume.Class, "", "choose the class with "+class)
	}
	if name := s.VolumeAttributesClassName; name != nil && *name != "" {
		c.refuse("spec.volumeAttributesClassName", *name, "does not apply to a Remora volume",
			"a VolumeClass in the annotation "+class, "remove the field")
	}
}

func (c *claimCheck) metadata(claim *corev1.PersistentVolumeClaim) {
	for _, key := range slices.Sorted(maps.Keys(claim.Annotations)) {
		if spec.Ours(key) && !slices.Contains(c.devClaims, c.volume.Name) { // annotateClaims has translated them
			c.report(false, c.path+".metadata.annotations["+key+"]", claim.Annotations[key], "has no effect on a claim",
				"Remora's annotations on the pod", "remove it from the claim, and annotate the pod template")
		}
	}
	if c.template && len(claim.Labels)+len(claim.Annotations)+len(claim.Finalizers) > 0 {
		c.report(true, c.path+".metadata", "",
			"labels, annotations and finalizers have no effect, because no claim is created", "", "remove them")
	}
}
