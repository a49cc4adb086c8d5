package webhook

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/webhook/spec"
)

// readSnapshots validates a Snapshot or SnapshotSchedule. Schedules are also added to the result.
func (in *injector) readSnapshots(f File, d *document, o object) {
	isSchedule := o.kind == v1alpha1.KindSnapshotSchedule
	if !isSchedule && o.kind != v1alpha1.KindSnapshot || group(o.apiVersion) != v1alpha1.Group {
		return
	}
	r := classReader{}
	r.fields("", o.node, []string{"apiVersion", "kind", "metadata", "spec", "status"})
	if twice := duplicate(o.node); twice != nil {
		r.problems = append(r.problems, duplicateProblem(d, twice))
	}
	s := v1alpha1.SnapshotSchedule{Name: text(o.node, "metadata", "name"),
		Namespace: cmp.Or(text(o.node, "metadata", "namespace"), metav1.NamespaceDefault)}
	same := func(x v1alpha1.SnapshotSchedule) bool { return x.Name == s.Name && x.Namespace == s.Namespace }
	var problems []spec.Problem
	switch fields := r.mapping("spec", o.node); {
	case o.apiVersion != v1alpha1.APIVersion:
		r.bad("apiVersion", stringNode(o.apiVersion), "is not supported in this release", v1alpha1.APIVersion,
			"use "+v1alpha1.APIVersion)
	case !isSchedule && in.options.Mode == Dev:
		r.bad("kind", stringNode(o.kind), "is not supported in dev mode", v1alpha1.KindSnapshotSchedule,
			"remove the object, and run remora snapshot group create")
	case !isSchedule:
		problems = spec.CheckSnapshot(r.snapshot(fields))
	case slices.ContainsFunc(in.result.Schedules, same):
		r.bad("metadata.name", stringNode(s.Name), "is defined twice", "one schedule per name", "rename one of them")
	default:
		s.Spec = r.schedule(fields)
		_, problems = spec.NewSchedule(&s)
		if claims := s.Spec.AllClaims(); len(claims) > 0 && in.options.Mode == Dev {
			r.bad("spec.claim", stringNode(strings.Join(claims, ",")), "is not supported in dev mode", "selector and volumes",
				"list the claim in spec.volumes instead")
		}
		in.result.Schedules = append(in.result.Schedules, s)
	}
	// Report only the parse errors, because validation would report the same fields as missing.
	if len(r.problems) > 0 {
		problems = r.problems
	}
	in.bad(f, d, o.name(), problems...)
}

// CheckSchedule validates a SnapshotSchedule in the JSON form that the API server sends before
// schema validation.
func CheckSchedule(data []byte) []spec.Problem {
	root, err := fromJSON(data)
	if err != nil {
		return []spec.Problem{{Key: "manifest", What: "is not JSON: " + err.Error()}}
	}
	r := classReader{}
	s := v1alpha1.SnapshotSchedule{Spec: r.schedule(r.mapping("spec", root))}
	if len(r.problems) > 0 {
		return r.problems
	}
	s.Name = text(root, "metadata", "name")
	_, problems := spec.NewSchedule(&s)
	return problems
}

func (r *classReader) schedule(n *yaml.Node) v1alpha1.SnapshotScheduleSpec {
	return v1alpha1.SnapshotScheduleSpec{
		Keep:         r.retention("spec.keep", n, spec.KeepExample),
		SnapshotSpec: r.snapshot(n, "schedule", "timeZone", "suspend", "keep"),
		Schedule:     r.text("spec.schedule", n),
		TimeZone:     r.text("spec.timeZone", n),
		Suspend:      *cmp.Or(r.flag("spec.suspend", n), new(false)),
	}
}

// snapshotPolicy reads spec.snapshots of a VolumeClass.
func (r *classReader) snapshotPolicy(n *yaml.Node) v1alpha1.SnapshotPolicy {
	r.fields("spec.snapshots.", n, snapshotFields)
	fix := "use, for example, 7"
	if keep := value("keep", n); keep != nil && keep.Kind == yaml.MappingNode { // as in a SnapshotSchedule
		fix = "rename it to retention, which takes the rules of a schedule"
	}
	return v1alpha1.SnapshotPolicy{
		Keep:      r.integer("spec.snapshots.keep", n, "1 or more", fix),
		Schedule:  r.text("spec.snapshots.schedule", n),
		TimeZone:  r.text("spec.snapshots.timeZone", n),
		Retention: r.retention("spec.snapshots.retention", n, spec.RetentionExample),
	}
}

// retention reads the retention rules in a field of n. example is the fix for a value of another type.
func (r *classReader) retention(key string, n *yaml.Node, example string) v1alpha1.Keep {
	rules := []string{"last", "hourly", "daily", "weekly", "monthly"}
	keep := value(key, n)
	if keep != nil && keep.Kind != yaml.MappingNode {
		r.bad(key, keep, "is not a mapping of retention rules", strings.Join(rules, ", "), example)
	}
	// Handle yearly separately, because the spelling suggestion would be hourly.
	if years := get(keep, "yearly"); years != nil {
		r.bad(key+".yearly", years, "is an unknown field", strings.Join(rules, ", "), "use monthly, with 12 per year")
	} else {
		r.fields(key+".", keep, rules)
	}
	count := func(field string) *v1alpha1.Count {
		return (*v1alpha1.Count)(r.integer(key+"."+field, keep, "from 1 to 1000", "use, for example, 7"))
	}
	return v1alpha1.Keep{Last: count("last"), Hourly: count("hourly"), Daily: count("daily"),
		Weekly: count("weekly"), Monthly: count("monthly")}
}

func (r *classReader) snapshot(n *yaml.Node, more ...string) v1alpha1.SnapshotSpec {
	r.fields("spec.", n, append(more, "selector", "volumes", "claim", "claims", "hooks", "full"))
	hooks := r.mapping("spec.hooks", n)
	r.fields("spec.hooks.", hooks, []string{"before", "after"})
	s := v1alpha1.SnapshotSpec{Volumes: r.texts("spec.volumes", n), Claim: r.text("spec.claim", n), Claims: r.texts("spec.claims", n),
		Hooks: v1alpha1.Hooks{Before: r.hooks("spec.hooks.before", hooks), After: r.hooks("spec.hooks.after", hooks)}}
	s.Full = *cmp.Or(r.flag("spec.full", n), new(false))
	selector := r.mapping("spec.selector", n)
	if selector == nil {
		return s
	}
	r.fields("spec.selector.", selector, []string{"matchLabels", "matchExpressions"})
	s.Selector = &metav1.LabelSelector{MatchLabels: r.textsByKey("spec.selector.matchLabels", selector)}
	r.each("spec.selector.matchExpressions", selector, []string{"key", "operator", "values"},
		func(at string, e *yaml.Node) {
			s.Selector.MatchExpressions = append(s.Selector.MatchExpressions, metav1.LabelSelectorRequirement{
				Key: r.text(at+"key", e), Values: r.texts(at+"values", e),
				Operator: metav1.LabelSelectorOperator(r.text(at+"operator", e))})
		})
	return s
}

func (r *classReader) hooks(key string, n *yaml.Node) (all []v1alpha1.Hook) {
	r.each(key, n, []string{"command", "container", "timeout"}, func(at string, h *yaml.Node) {
		if c := value("command", h); c != nil && c.Kind == yaml.ScalarNode {
			r.bad(at+"command", c, "is not a list", "a list of strings", "use [sh, -c, "+spec.Quote(c.Value)+"]")
			return
		}
		all = append(all, v1alpha1.Hook{Command: r.texts(at+"command", h), Container: r.text(at+"container", h),
			Timeout: r.text(at+"timeout", h)})
	})
	return all
}

// each calls read for each item in a list of mappings, and rejects keys that are not in fields.
func (r *classReader) each(key string, n *yaml.Node, fields []string, read func(prefix string, n *yaml.Node)) {
	list := value(key, n)
	if list == nil {
		return
	}
	other := func(e *yaml.Node) bool { return e.Kind != yaml.MappingNode }
	if list.Kind != yaml.SequenceNode || slices.ContainsFunc(list.Content, other) {
		r.bad(key, list, "is not a list of mappings", "items with "+strings.Join(fields, ", "),
			"start each item with - "+fields[0]+":")
		return
	}
	for i, e := range list.Content {
		prefix := fmt.Sprintf("%s[%d].", key, i)
		r.fields(prefix, e, fields)
		read(prefix, e)
	}
}

// checkFrom rejects a restore if there is no bucket to restore from.
func checkFrom(s spec.Spec, m Mode) (ps []spec.Problem) {
	for _, v := range s.Volumes {
		if v.Bucket.From != "" && (m == Privileged || m == Node && v.Bucket.Class == "") {
			ps = append(ps, spec.Problem{Key: v.Name + "." + spec.Domain + "/" + spec.AttrFrom, Value: v.Bucket.From,
				HasValue: true, What: "has no bucket to restore from", Allowed: "a class with spec.bucket, in node mode",
				Fix: "use the class that the snapshot was taken with"})
		}
	}
	return ps
}

// fromWarnings warns if several volumes are restored from @latest, because they may be inconsistent
// with each other. That would break, for example, a database with a separate write-ahead log
// volume.
func fromWarnings(s spec.Spec) []string {
	var latest []string
	for _, v := range s.Volumes {
		if from, err := spec.ParseFrom(v.Bucket.From); err == nil && from.Snapshot == "" && from.Time.IsZero() {
			latest = append(latest, v.Name)
		}
	}
	if len(latest) < 2 {
		return nil
	}
	return []string{"with @latest, the volumes " + strings.Join(latest, ", ") + " may be restored to different " +
		"points in time; fix: if they must be consistent, give all of them the same time or snapshot (docs/backup/restore-and-clone.md)"}
}
