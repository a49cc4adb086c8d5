package spec

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// Ours reports whether an annotation key is in Remora's domain, ignoring case. Kubernetes also
// accepts keys such as Remora.dev/Volumes, which must be reported instead of silently ignored.
func Ours(key string) bool {
	prefix, _, _ := strings.Cut(strings.ToLower(key), "/")
	return prefix == Domain || strings.HasSuffix(prefix, "."+Domain)
}

// Wanted reports whether the annotations request injection: the pod has not opted out and has at
// least one Remora annotation other than the injector's status.
func Wanted(annotations map[string]string) bool {
	if annotations[KeyInject] == "false" {
		return false
	}
	for key := range annotations {
		if Ours(key) && key != KeyStatus {
			return true
		}
	}
	return false
}

// Parse parses the annotations of a pod. defaultClass is the class of volumes without a class
// annotation. Parse returns all problems, sorted by key, and the Spec is valid only if there are
// none. A pod that opted out or has no Remora annotations yields an empty Spec.
func Parse(annotations map[string]string, classes Classes, defaultClass string) (Spec, []Problem) {
	if !Wanted(annotations) {
		return Spec{}, nil
	}
	p := parser{annotations: annotations, classes: classes, defaultClass: defaultClass}
	if n := strings.Count(annotations[KeyVolumes], ",") + 1; n > MaxVolumes {
		p.bad(KeyVolumes, fmt.Sprintf("lists %d volumes", n), fmt.Sprint("at most ", MaxVolumes),
			"mount directories of fewer volumes with subPath, or use several pods")
		return Spec{}, p.problems
	}
	p.volumeNames()
	p.keys()
	for _, name := range p.names {
		p.volume(name)
	}
	slices.SortStableFunc(p.problems, func(a, b Problem) int { return strings.Compare(a.Key, b.Key) })
	return p.spec, p.problems
}

type parser struct {
	annotations  map[string]string
	classes      Classes
	defaultClass string
	// names holds the valid volume names in KeyVolumes. listed also includes the invalid ones.
	names, listed []string
	spec          Spec
	problems      []Problem
}

func (p *parser) bad(key, what, allowed, fix string) {
	value, ok := p.annotations[key]
	p.problems = append(p.problems, Problem{Key: key, Value: value, HasValue: ok, What: what, Allowed: allowed, Fix: fix})
}

const (
	namesAllowed = "a comma-separated list of unique volume names, " +
		"each a DNS label (at most 63 lowercase letters, digits and -)"
	// reserved and reservedPrefix cover the names of the injected container and volumes.
	reserved       = "remora"
	reservedPrefix = reserved + "-"
)

// Reserved reports whether a container or volume name is reserved for the injector.
func Reserved(name string) bool { return name == reserved || strings.HasPrefix(name, reservedPrefix) }

func (p *parser) volumeNames() {
	list, ok := p.annotations[KeyVolumes]
	if !ok {
		return
	}
	if strings.TrimSpace(list) == "" {
		p.bad(KeyVolumes, "lists no volumes", namesAllowed, `use, for example, "data", or remove the annotation`)
		return
	}
	for item := range strings.SplitSeq(list, ",") {
		name := strings.TrimSpace(item)
		p.listed = append(p.listed, name)
		switch {
		case name == "":
			p.bad(KeyVolumes, "contains an empty name", namesAllowed, "remove the extra comma")
		case len(validation.IsDNS1123Label(name)) > 0:
			p.bad(KeyVolumes, Quote(name)+" is not a DNS label", namesAllowed, labelFix(name))
		case Reserved(name):
			p.bad(KeyVolumes, Quote(name)+" is reserved for the injector", `a name other than "remora" and "remora-..."`, "rename the volume")
		case slices.Contains(p.names, name):
			p.bad(KeyVolumes, Quote(name)+" is listed twice", namesAllowed, "remove the duplicate")
		default:
			p.names = append(p.names, name)
		}
	}
}

// labelFix suggests a valid DNS label: My_Data becomes my-data, and "data cache" becomes two names.
func labelFix(name string) string {
	if words := strings.FieldsFunc(name, func(r rune) bool { return strings.ContainsRune(" \t\n;|+", r) }); len(words) > 1 &&
		!slices.ContainsFunc(words, func(one string) bool { return len(validation.IsDNS1123Label(one)) > 0 }) {
		return "separate the names with commas: " + Quote(strings.Join(words, ","))
	}
	guess := strings.Trim(strings.Map(func(r rune) rune {
		if r >= 'a' && r <= 'z' || r >= '0' && r <= '9' {
			return r
		}
		return '-'
	}, strings.ToLower(name)), "-")
	if len(guess) > 63 {
		guess = strings.Trim(guess[:63], "-")
	}
	if guess == "" || Reserved(guess) {
		guess = "data"
	}
	return "use " + Quote(guess) + ", and rename the pod's volume to match"
}

func podKeys() []string { return []string{KeyVolumes, KeyInject, KeyPort} }

func volumeAttrs() []string {
	return []string{AttrSize, AttrClass, AttrMode, AttrFS, AttrAccess, AttrTrace, AttrReplaces, AttrFrom, AttrAcceptDataLoss}
}

// adminOnlyAttrs lists annotation names that users might try but that a pod may never set, because
// they would give access beyond the pod's own volumes and privileges.
func adminOnlyAttrs() []string {
	return []string{"image", "imagepullpolicy", "command", "args", "env", "resources", "privileged", "mode", "securitycontext", "runasuser", "capabilities", "mounts", "hostpath",
		"path", "disk", "disks", "root", "node", "peers", "replica", "replicas", "owner", "namespace", "tenant", "volumename", "uid", "key", "keys", "secret",
		"credentials", "endpoint", "bucket", "otlp-endpoint", "serviceaccount", "sealing", "durability", "directio",
		"engine", "kind", "holder", "authority"}
}

// keys reports every Remora annotation that is unknown or refers to an unlisted volume.
func (p *parser) keys() {
	_, listed := p.annotations[KeyVolumes]
	for _, key := range slices.Sorted(maps.Keys(p.annotations)) {
		value := p.annotations[key]
		if len(p.problems) > MaxProblems {
			return
		}
		if !Ours(key) || key == KeyVolumes || key == KeyStatus {
			continue
		}
		if key == KeyPort {
			p.port(value)
			continue
		}
		if key == KeyInject {
			if value != "true" {
				p.bad(key, "is neither true nor false", `"true", "false"`, `use "false" to opt the pod out`)
			} else if !listed {
				p.bad(KeyVolumes, "is missing, so nothing would be injected", namesAllowed,
					`add the annotation, for example "data"`)
			}
			continue
		}
		prefix, attr, _ := strings.Cut(key, "/")
		name, isVolume := strings.CutSuffix(prefix, "."+Domain)
		switch {
		case !isVolume || !slices.Contains(volumeAttrs(), attr):
			p.unknownKey(key)
		case slices.Contains(p.listed, name):
		default:
			p.bad(key, "is for volume "+Quote(name)+", which "+KeyVolumes+" does not list",
				"one of the listed volumes: "+or(p.names, "the list is empty"), unlistedFix(name, p.names))
		}
	}
}

// port parses the sidecar's port. The sidecar is unprivileged, so it cannot bind a port below 1024.
func (p *parser) port(text string) {
	n, err := strconv.ParseUint(text, 10, 16)
	if err != nil || n < 1024 {
		p.bad(KeyPort, "is not a port that the sidecar can use", "1024 to 65535", `use a port that the pod does not use, such as "19440"`)
		return
	}
	p.spec.Port = int32(n)
}

func unlistedFix(name string, names []string) string {
	if n := Nearest(name, names); n != "" {
		return fmt.Sprintf("use %q instead of %q, or add %q to %s", n, name, name, KeyVolumes)
	}
	return fmt.Sprintf("add %q to %s, or remove the annotation", name, KeyVolumes)
}

func or(list []string, otherwise string) string {
	if len(list) == 0 {
		return otherwise
	}
	return Names(list)
}

func (p *parser) unknownKey(key string) {
	names := p.names
	if len(names) == 0 {
		names = []string{"VOLUME"}
	}
	known := podKeys()
	for _, name := range names {
		for _, attr := range volumeAttrs() {
			known = append(known, name+"."+Domain+"/"+attr)
		}
	}
	_, attr, _ := strings.Cut(key, "/")
	if slices.Contains(adminOnlyAttrs(), strings.ToLower(attr)) {
		p.bad(key, "is an administrator setting that a pod cannot override",
			strings.Join(append(podKeys(), "VOLUME."+Domain+"/ followed by one of "+strings.Join(volumeAttrs(), ", ")), ", "),
			"remove the annotation, or ask the administrator for a VolumeClass with this setting")
		return
	}
	fix := "remove the annotation"
	if n := Nearest(key, known); n != "" {
		fix = "use " + n
	}
	allowed := append(podKeys(), "VOLUME."+Domain+"/ followed by one of "+strings.Join(volumeAttrs(), ", "))
	p.bad(key, "is an unknown annotation", strings.Join(allowed, ", "), fix)
}

// volume parses the annotations of one listed volume.
func (p *parser) volume(name string) {
	key := func(attr string) string { return volumeKey(name, attr) }
	v := Volume{Name: name, Class: p.defaultClass, Mode: ModeFilesystem, Access: ReadWriteOnce}
	if class, ok := p.annotations[key(AttrClass)]; ok {
		v.Class = class
	}
	class, known := p.classes[v.Class]
	if !known {
		names := p.classes.Names()
		p.bad(key(AttrClass), "is not a known class", strings.Join(names, ", "),
			didYouMean(v.Class, names, "choose one of these, or add its VolumeClass to the input"))
		class = BuiltIn()[DefaultClass].Unreplicated() // which is valid in every mode
	}
	v.Replicas, v.Witness = class.Replicas, class.Witness
	v.KeepSnapshots, v.EvictAbove = class.KeepSnapshots, class.EvictAbove
	v.Ship, v.ShipKeep, v.Standby = class.Ship, class.ShipKeep, class.Standby
	if class.MaxSize < MaxSize {
		v.MaxSize = class.MaxSize
	}
	v.Sealing, v.SyncWrites = class.Sealing, class.SyncWrites
	v.ConcurrentDirectIO, v.Limits = class.ConcurrentDirectIO, class.Limits
	v.SerialDirectIO, v.BalanceReads, v.PipelineWrites = class.SerialDirectIO, class.BalanceReads, class.PipelineWrites
	v.LocalReads = class.LocalReads
	v.Engine, v.MayBeRemote = class.Engine, class.MayBeRemote
	v.Size = p.size(key(AttrSize), class, known)
	v.Trace, v.TracePolicy = p.trace(key(AttrTrace), class), class.TracePolicy
	if v.Engine == v1alpha1.EngineReplicated {
		p.spec.classResources = append(p.spec.classResources, class.Resources)
	}
	p.mode(&v)
	p.bucket(&v, class)
	p.checkSingleValue(key(AttrAccess), string(ReadWriteOnce), "ReadOnlyMany", "ReadWriteMany", "ReadWriteOncePod")
	v.Replaces = p.replaces(key(AttrReplaces))
	p.spec.Volumes = append(p.spec.Volumes, v)
}

func (p *parser) replaces(key string) string {
	text, ok := p.annotations[key]
	sources := []string{SourceClaim, SourceHostPath, SourceNFS}
	if ok && !slices.Contains(sources, text) {
		p.bad(key, "is not a volume type that Remora can replace", strings.Join(sources, ", "),
			didYouMean(text, sources, fmt.Sprintf("use %q", SourceClaim)))
	}
	return text
}

func (p *parser) size(key string, class Class, classKnown bool) int64 {
	text, ok := p.annotations[key]
	if !ok {
		if class.DefaultSize == 0 && classKnown {
			p.bad(key, "is missing, and class "+Quote(class.Name)+" has no default size", sizeAllowed, "add the annotation, for example "+key+`: "20Gi"`)
		}
		return class.DefaultSize
	}
	n, bad := ParseSize(text)
	if bad != nil {
		bad.Key = key
		p.problems = append(p.problems, *bad)
		return 0
	}
	if n < class.MinSize || n > class.MaxSize {
		nearest := min(max(n, class.MinSize), class.MaxSize)
		p.bad(key, "is outside the bounds of class "+Quote(class.Name), class.sizes(), fmt.Sprintf("use %q", formatSize(nearest)))
	}
	return n
}

func (p *parser) trace(key string, class Class) Trace {
	text, ok := p.annotations[key]
	if !ok {
		return class.Trace
	}
	if class.Engine == v1alpha1.EngineLocal {
		p.bad(key, "is not supported by class "+Quote(class.Name)+", because the local engine has no tracing",
			"no trace setting", "remove the annotation, or choose another class")
		return class.Trace
	}
	t, err := ParseTrace(text)
	switch {
	case err != nil:
		p.bad(key, "is not a valid trace setting", class.allowed(), traceFix(text, fmt.Sprintf("use %q", class.Trace)))
	case !class.allows(t):
		p.bad(key, "is not allowed by class "+Quote(class.Name), class.allowed(), fmt.Sprintf("use %q", class.Trace))
	}
	return t
}

// checkSingleValue checks an annotation that currently has only one valid value. later lists values
// that are recognized but not supported yet.
func (p *parser) checkSingleValue(key, value string, later ...string) {
	text, ok := p.annotations[key]
	if !ok || text == value {
		return
	}
	what := "is unknown"
	if slices.ContainsFunc(later, func(s string) bool { return strings.EqualFold(s, text) }) {
		what = "is not supported in this release"
	}
	p.bad(key, what, fmt.Sprintf("%q", value), fmt.Sprintf("use %q, or remove the annotation", value))
}
